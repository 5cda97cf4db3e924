/**
 * Defines the schema of a local cluster's config file, such as those in cluster-configs/. The config lists the
 * cluster's components, their ports, and a few timings. docs/reference/ lists each field. Rules that involve several
 * fields are in `validation.ts`.
 */
import { isRecord } from '@flotilla/base';
import {
  type Fields,
  type Parsed,
  type Path,
  anyText,
  boolean,
  checkDocument,
  dictionary,
  expanded,
  integer,
  list,
  mapping,
  oneOf,
  optional,
  refined,
  text,
  withDefault,
} from '@flotilla/base/schema';
import { apiServerFlagList, timingSchemas } from '@flotilla/cluster/config';
import { forwardZonesSchema, hostsSchema } from './dns-names.ts';

/** The schema of a port field. 0, the default, means that a free port is chosen at the first start. */
const port = withDefault(integer(0, 65_535), 0);
const rangePattern = /^[\d.]+\/\d+$/;
const range = optional(text(rangePattern, 'an IPv4 range such as 10.50.0.0/16'));
const loopbackRange = optional(text(rangePattern, 'an IPv4 range such as 127.12.0.0/16'));
export const namePattern = /^[a-z0-9]([a-z0-9-]{0,40}[a-z0-9])?$/;
const name = text(namePattern, 'a name of lower case letters, digits and dashes');

const labelPart = '[A-Za-z0-9]([\\w.-]{0,61}[A-Za-z0-9])?';
const dnsLabel = '[a-z0-9]([a-z0-9-]*[a-z0-9])?';
const labelKey = text(
  new RegExp(`^((?=.{1,253}/)${dnsLabel}(\\.${dnsLabel})*/)?${labelPart}$`),
  'a key such as example.com/disk',
);
const labelValue = text(new RegExp(`^(${labelPart})?$`), 'a string such as ssd or "true"');

const ownLabelKey = refined(
  labelKey,
  (key) => /^kubernetes\.io\/(hostname|os|arch)$/.test(key) && 'is set by the kubelet',
);
const labels = dictionary(labelValue, 'a mapping such as { disk: ssd }', ownLabelKey);

const taintFields = mapping({
  key: labelKey,
  value: optional(labelValue, ''),
  effect: oneOf(['NoSchedule', 'PreferNoSchedule', 'NoExecute']),
});

/**
 * The schema of a taint. It accepts a mapping as in a Node's spec, or a string as for `kubectl taint`, such as
 * `gpu=true:NoSchedule`.
 */
const taint = expanded(
  [taintFields, anyText],
  (value) =>
    typeof value === 'string' ? { .../^(?<key>[^=:]*)=?(?<value>[^:]*):?(?<effect>.*)/.exec(value)?.groups } : value,
  taintFields,
);

const taints = refined(list(taint, { min: 0, max: 100 }), (all) => {
  const distinct = new Set(all.map(({ key, effect }) => `${key}:${effect}`));
  return distinct.size < all.length && 'must be unique by key and effect';
});

/**
 * Creates a schema that accepts either a list of components or their number. A component without a name is named after
 * its position, such as `node-2`. Default: one component.
 */
function namedComponents<F extends Fields>(prefix: string, fields: F, bounds: { min: number; max: number }) {
  const count = integer(bounds.min, bounds.max);
  const named = (entry: unknown, i: number) => (isRecord(entry) ? { name: `${prefix}-${i + 1}`, ...entry } : entry);
  const expand = (value: unknown): unknown => {
    if (Array.isArray(value)) return value.map(named);
    const { value: length, problems } = checkDocument(count, value);
    return problems.length === 0 ? Array.from({ length }, (_, i) => named({}, i)) : value;
  };
  const forms = [count, list(mapping({ ...fields, name: optional(name) }), bounds)];
  return withDefault(expanded(forms, expand, list(mapping(fields), bounds, ', or their number')), 1);
}

const nodeFields = { name, port, labels: withDefault(labels, {}), taints: withDefault(taints, []) };
export const nodeSchema = mapping(nodeFields);
export type NodeConfig = Parsed<typeof nodeSchema>;

export const maxNodes = 200;

export const clusterConfigSchema = mapping({
  /** The cluster's name, which is also the name of its state directory. Default: the config file's name. */
  name: optional(name),
  /**
   * `separate` runs each component as its own process. `one` runs all components in one process, where they still
   * communicate over sockets.
   */
  processes: withDefault(oneOf(['separate', 'one']), 'separate'),
  /** Whether a process that exits is restarted. Use `never` to watch how the cluster handles a lost machine. */
  restart: withDefault(oneOf(['always', 'never']), 'always'),
  /**
   * With `auto`, each port that is omitted or 0 gets a free port at the first start, which is then kept. A node with
   * a network of its own gets 10250 instead. With `fixed`, every port must be given.
   */
  ports: withDefault(oneOf(['fixed', 'auto']), 'auto'),
  /** The load balancer in front of the API servers. The kubeconfig points to its port. */
  apiLoadBalancer: withDefault(mapping({ port }), {}),
  store: withDefault(
    mapping({
      heartbeatIntervalMs: withDefault(timingSchemas.heartbeatIntervalMs, 200),
      electionTimeoutMs: withDefault(timingSchemas.electionTimeoutMs, 1000),
      /**
       * Whether the store requires mutual TLS from peers and clients. Without it, every user of this machine can read
       * and change all cluster data.
       */
      tls: withDefault(boolean, true),
      members: namedComponents('store', { name, clientPort: port, peerPort: port }, { min: 1, max: 7 }),
    }),
    {},
  ),
  apiServers: namedComponents('apiserver', { name, port }, { min: 1, max: 16 }),
  /** Extra flags for each API server. `{name}` is replaced with the API server's name. */
  apiServerFlags: withDefault(apiServerFlagList, []),
  /**
   * The path of an AdmissionConfiguration. Like `schedulerConfig` and `initialObjects`, it is relative to the config
   * file's directory.
   */
  admissionConfig: optional(text(/./, 'the path of an AdmissionConfiguration')),
  schedulerConfig: optional(text(/./, 'the path of a KubeSchedulerConfiguration')),
  /** The path of a manifest. At each start, those of its objects that do not exist are created. */
  initialObjects: optional(text(/./, 'the path of a manifest')),
  /** The path of a folder of manifests. They are applied at each start and whenever they change. */
  manifests: optional(text(/./, 'the path of a folder')),
  schedulers: withDefault(integer(0, 16), 1),
  controllers: withDefault(integer(0, 16), 1),
  /** Number of DNS servers. Only the sandbox runtime uses them. */
  dns: withDefault(integer(0, 4), 2),
  /** The cluster's nodes. Each node consists of a kubelet and a proxy. */
  kubelets: namedComponents('node', nodeFields, { min: 0, max: maxNodes }),
  /**
   * The metrics port of each scheduler, controller manager, proxy or DNS server, by component name. Default: they serve
   * no metrics.
   */
  metricsPorts: withDefault(dictionary(integer(1, 65_535), 'a mapping from component names to ports'), {}),
  /** The container runtime. `auto` uses `sandbox` if a trial pod starts with it, and `process` otherwise. */
  runtime: withDefault(oneOf(['auto', 'sandbox', 'process']), 'auto'),
  dualStack: withDefault(boolean, false),
  allowUnenforcedNetworkPolicies: withDefault(boolean, false),
  images: withDefault(
    mapping({
      /** If true, a container whose image is unavailable runs the host program named in its `command`. */
      fallback: withDefault(boolean, false),
      /**
       * The path of a `registries.yaml` with registry mirrors, certificates and credentials. A relative path is
       * resolved against the config file's directory.
       */
      registries: optional(text(/./, 'the path of a registries.yaml')),
    }),
    {},
  ),
  /** The lease duration for leader elections. See `Timings` for this field and for the timings under `nodes`. */
  electionTtlSeconds: withDefault(timingSchemas.electionTtlSeconds, 5),
  nodes: withDefault(
    mapping(
      {
        monitorGraceSeconds: withDefault(timingSchemas.monitorGraceSeconds, 10),
        podEvictionSeconds: withDefault(timingSchemas.podEvictionSeconds, 0),
        shutdownGraceSeconds: withDefault(integer(0, 3600), 0),
        volumeTrashSeconds: optional(timingSchemas.volumeTrashSeconds),
        /** If true, pods keep running after `flotilla up` exits, and the next `flotilla up` adopts them. */
        keepPods: withDefault(boolean, false),
      },
      '; the nodes themselves are `kubelets`',
    ),
    {},
  ),
  /** The cluster's network settings. Address ranges that are omitted are chosen by `ranges.ts`. */
  network: withDefault(
    mapping({
      /**
       * The CIDR for pods, of which each node gets a /24. A loopback range applies to the process runtime, and any
       * other range to the sandbox runtime. The same rule applies to `serviceRange`.
       */
      podRange: range,
      serviceRange: range,
      nodeRange: range,
      /** The range of loopback addresses for Services of type LoadBalancer. */
      loadBalancerRange: loopbackRange,
      /**
       * The ports on 127.0.0.1 at which Ingresses are served as `NAME.localhost`. Default: ports chosen for this
       * cluster.
       */
      ingressPorts: withDefault(
        mapping({ http: optional(integer(1, 65_535)), https: optional(integer(1, 65_535)) }),
        {},
      ),
      /** The TCP ports on this machine's localhost that pods can reach through the name `host.flotilla.internal`. */
      hostPorts: withDefault(list(integer(1, 65_535), { min: 0, max: 100 }), []),
      /** Extra DNS names for pods, each mapped to the addresses that it resolves to. */
      hosts: withDefault(hostsSchema, {}),
      /** DNS zones whose queries are forwarded, each mapped to its DNS servers. */
      forwardZones: withDefault(forwardZonesSchema, {}),
    }),
    {},
  ),
});

export type ClusterConfig = Readonly<Parsed<typeof clusterConfigSchema> & { name: string }>;

export interface PortUse {
  readonly path: Path;
  /** The name of the component that uses the port, for error messages. */
  readonly owner: string;
  readonly port: number;
}

/** Returns every port in a cluster's config, with the path of its config field. */
export function portUses(config: ClusterConfig): readonly PortUse[] {
  return [...controlPlanePorts(config), ...kubeletPorts(config)];
}

/**
 * Returns the ports of the node components. They must be free on this machine only with the process runtime, because
 * otherwise each node has its own network namespace.
 */
export function kubeletPorts(config: ClusterConfig): readonly PortUse[] {
  return [
    ...config.kubelets.map(({ name, port }, i) => ({ path: ['kubelets', i, 'port'], owner: name, port })),
    ...metricsPortsOf(config, monitoredComponents(config).ofNodes),
  ];
}

/** Returns the component names that are valid keys of `metricsPorts`. */
export function monitoredComponents({ schedulers, controllers, dns, kubelets }: ClusterConfig) {
  const numbered = (kind: string, length: number): string[] => Array.from({ length }, (_, i) => `${kind}-${i + 1}`);
  return {
    ofServers: [...numbered('scheduler', schedulers), ...numbered('controllers', controllers)],
    ofNodes: [...kubelets.map(({ name }) => `${name}-proxy`), ...numbered('dns', dns)],
  };
}

function metricsPortsOf({ metricsPorts }: ClusterConfig, names: readonly string[]): readonly PortUse[] {
  return Object.entries(metricsPorts)
    .filter(([name]) => names.includes(name))
    .map(([name, port]) => ({ path: ['metricsPorts', name], owner: `${name}'s metrics`, port }));
}

export function controlPlanePorts(config: ClusterConfig): readonly PortUse[] {
  return [
    { path: ['apiLoadBalancer', 'port'], owner: 'the API load balancer', port: config.apiLoadBalancer.port },
    ...config.store.members.flatMap(({ name, clientPort, peerPort }, i) => [
      { path: ['store', 'members', i, 'clientPort'], owner: `${name}'s clients`, port: clientPort },
      { path: ['store', 'members', i, 'peerPort'], owner: `${name}'s peers`, port: peerPort },
    ]),
    ...config.apiServers.map(({ name, port }, i) => ({ path: ['apiServers', i, 'port'], owner: name, port })),
    ...metricsPortsOf(config, monitoredComponents(config).ofServers),
  ];
}
