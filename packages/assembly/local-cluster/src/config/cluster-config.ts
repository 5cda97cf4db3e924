/**
 * The schema of a file under cluster-configs/: the components of a local cluster, their ports, and the few timings that
 * people want to choose. README.md documents each field. `validation.ts` has the rules that span several fields.
 */
import { type Path, type Schema, checkDocument, dictionary, list, optional } from '@flotilla/base/schema';
import {
  apiServerFlagList,
  boolean,
  integer,
  mapping,
  mustBe,
  namedComponents,
  oneOf,
  text,
  timingSchemas,
  withDefault,
} from '@flotilla/cluster/config';
import { forwardZonesSchema, hostsSchema } from './dns-names.ts';

/** 0 stands for a port that is drawn at the first start. */
const port = withDefault(integer(0, 65_535), 0);
const range = optional(text(/^[\d.]+\/\d+$/, 'an IPv4 range such as 10.50.0.0/16'), undefined);
export const namePattern = /^[a-z0-9]([a-z0-9-]{0,40}[a-z0-9])?$/;
const name = text(namePattern, 'a name of lower case letters, digits and dashes');

const labelPart = '[A-Za-z0-9]([\\w.-]{0,61}[A-Za-z0-9])?';
const dnsLabel = '[a-z0-9]([a-z0-9-]*[a-z0-9])?';
const labelKey = text(
  new RegExp(`^((?=.{1,253}/)${dnsLabel}(\\.${dnsLabel})*/)?${labelPart}$`),
  'a key such as example.com/disk',
);
const labelValue = text(new RegExp(`^(${labelPart})?$`), 'a string such as ssd or "true"');

/** Checks a label's value, and its key, which is the end of the path. */
const label: Schema<string> = (value, path, report) => {
  const key = labelKey(path.at(-1), path, report);
  if (/^kubernetes\.io\/(hostname|os|arch)$/.test(key)) report(path, 'is set by the kubelet');
  return labelValue(value, path, report);
};

const labels = dictionary(label, () => 'must be a mapping such as { disk: ssd }');

const taintFields = mapping({
  key: labelKey,
  value: optional(labelValue, ''),
  effect: oneOf(['NoSchedule', 'PreferNoSchedule', 'NoExecute']),
});

/** As in a Node, or as `kubectl taint` takes it: `gpu=true:NoSchedule`. */
const taint: typeof taintFields = (value, path, report) => {
  const fields =
    typeof value === 'string' ? { .../^(?<key>[^=:]*)=?(?<value>[^:]*):?(?<effect>.*)/.exec(value)?.groups } : value;
  return taintFields(fields, path, report);
};

const taintList = list(taint, { min: 0, max: 100 });

const taints: typeof taintList = (value, path, report) => {
  const { value: all, problems } = checkDocument(taintList, value);
  for (const problem of problems) report([...path, ...problem.path], problem.message);
  const distinct = new Set(all.map(({ key, effect }) => `${key}:${effect}`));
  if (problems.length === 0 && distinct.size < all.length) report(path, 'must be unique by key and effect');
  return all;
};

export const nodeSchema = mapping({ name, port, labels: withDefault(labels, {}), taints: withDefault(taints, []) });
export type NodeConfig = ReturnType<typeof nodeSchema>;

export const maxNodes = 200;

export const clusterConfigSchema = mapping({
  /** It names the cluster's state directory. Default: the file's name. */
  name: optional(name, undefined),
  /** `separate`: a process for each component. `one`: all in one process, still over their sockets. */
  processes: withDefault(oneOf(['separate', 'one']), 'separate'),
  /** With `never` you can watch how a cluster handles a lost machine. */
  restart: withDefault(oneOf(['always', 'never']), 'always'),
  /** `auto`: every port that is left out or 0 is drawn at the first start, and kept. */
  ports: withDefault(oneOf(['fixed', 'auto']), 'auto'),
  /** The address in the kubeconfig. */
  apiLoadBalancer: withDefault(mapping({ port }), {}),
  brain: withDefault(
    mapping({
      heartbeatIntervalMs: withDefault(timingSchemas.heartbeatIntervalMs, 200),
      electionTimeoutMs: withDefault(timingSchemas.electionTimeoutMs, 1000),
      /** Mutual TLS for peers and clients. Without it every user of this machine can read and change everything. */
      tls: withDefault(boolean, true),
      members: namedComponents('brain', mapping({ name, clientPort: port, peerPort: port }), { min: 1, max: 7 }),
    }),
    {},
  ),
  apiServers: namedComponents('apiserver', mapping({ name, port }), { min: 1, max: 16 }),
  /** Extra flags for each API server. `{name}` stands for the server's name. */
  apiServerFlags: withDefault(apiServerFlagList, []),
  /** This and the next two are paths, which start at the config's directory. */
  admissionConfig: optional(text(/./, 'the path of an AdmissionConfiguration'), undefined),
  schedulerConfig: optional(text(/./, 'the path of a KubeSchedulerConfiguration'), undefined),
  /** Each start creates those that are missing. */
  initialObjects: optional(text(/./, 'the path of a manifest'), undefined),
  /** Applied at each start, and when it changes. */
  manifests: optional(text(/./, 'the path of a folder'), undefined),
  schedulers: withDefault(integer(0, 16), 1),
  controllers: withDefault(integer(0, 16), 1),
  /** Number of DNS servers. Only the sandbox runtime uses them. */
  dns: withDefault(integer(0, 4), 2),
  /** A kubelet with its proxy is a node. */
  kubelets: namedComponents('node', nodeSchema, { min: 0, max: maxNodes }),
  /** Name of a scheduler, controller manager, proxy or DNS server → the port of its metrics. Default: they serve none. */
  metricsPorts: withDefault(
    dictionary(integer(1, 65_535), (value) => mustBe('a mapping from component names to ports', value)),
    {},
  ),
  /** `auto`: `sandbox` if a trial pod starts, else `process`. */
  runtime: withDefault(oneOf(['auto', 'sandbox', 'process']), 'auto'),
  dualStack: withDefault(boolean, false),
  images: withDefault(
    mapping({
      /** A container whose image is unavailable runs the host program that its `command` names. */
      fallback: withDefault(boolean, false),
      /** Mirrors, certificates and credentials. A relative path starts at the config's directory. */
      registries: optional(text(/./, 'the path of a registries.yaml'), undefined),
    }),
    {},
  ),
  /** This and the timings of `nodes` are explained in `Timings`. */
  electionTtlSeconds: withDefault(timingSchemas.electionTtlSeconds, 5),
  nodes: withDefault(
    mapping(
      {
        monitorGraceSeconds: withDefault(timingSchemas.monitorGraceSeconds, 10),
        podEvictionSeconds: withDefault(timingSchemas.podEvictionSeconds, 0),
        shutdownGraceSeconds: withDefault(integer(0, 3600), 0),
        /** Pods outlive `flotilla up`, and the next one adopts them. */
        keepPods: withDefault(boolean, false),
      },
      '; the nodes themselves are `kubelets`',
    ),
    {},
  ),
  /** `ranges.ts` chooses the ranges that are left out. */
  network: withDefault(
    mapping({
      /** Each node gets a /24. A loopback range is for the process runtime, any other for the sandbox; so with `serviceRange`. */
      podRange: range,
      serviceRange: range,
      nodeRange: range,
      /** Loopback addresses for Services of type LoadBalancer. */
      loadBalancerRange: range,
      /** The ports of 127.0.0.1 at which Ingresses answer as `NAME.localhost`. Default: ports of this cluster's own. */
      ingressPorts: withDefault(
        mapping({ http: optional(integer(1, 65_535), undefined), https: optional(integer(1, 65_535), undefined) }),
        {},
      ),
      /** The TCP ports of this machine's localhost that pods reach as `host.flotilla.internal`. */
      hostPorts: withDefault(list(integer(1, 65_535), { min: 0, max: 100 }), []),
      /** Name → the addresses that pods get for it. */
      hosts: withDefault(hostsSchema, {}),
      /** Zone → the DNS servers that answer for it. */
      forwardZones: withDefault(forwardZonesSchema, {}),
    }),
    {},
  ),
});

export type ClusterConfig = Readonly<ReturnType<typeof clusterConfigSchema> & { name: string }>;

export interface PortUse {
  readonly path: Path;
  /** For messages. */
  readonly owner: string;
  readonly port: number;
}

/** Every port of a cluster, with its path in the config. */
export function portUses(config: ClusterConfig): readonly PortUse[] {
  return [...controlPlanePorts(config), ...kubeletPorts(config)];
}

/** A kubelet listens in its node's network, which is this machine's only with the process runtime. */
export function kubeletPorts(config: ClusterConfig): readonly PortUse[] {
  return [
    ...config.kubelets.map(({ name, port }, i) => ({ path: ['kubelets', i, 'port'], owner: name, port })),
    ...metricsPortsOf(config, monitoredComponents(config).ofNodes),
  ];
}

/** The names that `metricsPorts` may have. */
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
    ...config.brain.members.flatMap(({ name, clientPort, peerPort }, i) => [
      { path: ['brain', 'members', i, 'clientPort'], owner: `${name}'s clients`, port: clientPort },
      { path: ['brain', 'members', i, 'peerPort'], owner: `${name}'s peers`, port: peerPort },
    ]),
    ...config.apiServers.map(({ name, port }, i) => ({ path: ['apiServers', i, 'port'], owner: name, port })),
    ...metricsPortsOf(config, monitoredComponents(config).ofServers),
  ];
}

/** `apiLoadBalancer` was called this. Configs and state directories from before the rename still work. */
export const formerLoadBalancerField = 'frontDoor';
