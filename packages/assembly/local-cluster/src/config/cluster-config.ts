/**
 * The schema of a file under cluster-configs/: the components of a local cluster, their ports, and the few timings that
 * people want to choose. README.md documents each field. `validation.ts` has the rules that span several fields.
 */
import { isRecord } from '@flotilla/base';
import type { Path } from '@flotilla/base/schema';
import * as v from 'valibot';

const mustBe =
  (expected: string) =>
  ({ input, received }: v.BaseIssue<unknown>): string =>
    `must be ${expected}, not ${typeof input === 'string' ? JSON.stringify(input) : received}`;

function integer(min: number, max: number) {
  const message = mustBe(`a whole number from ${min} to ${max}`);
  return v.pipe(v.number(message), v.integer(message), v.minValue(min, message), v.maxValue(max, message));
}

function text(pattern: RegExp, expected: string) {
  return v.pipe(v.string(mustBe(expected)), v.regex(pattern, mustBe(expected)));
}

function oneOf<const Choices extends readonly string[]>(choices: Choices) {
  return v.picklist(choices, mustBe(`one of ${choices.join(', ')}`));
}

function list<Item extends v.GenericSchema>(item: Item, min: number, max: number, alternative = '') {
  const message = `must be a list of ${min} to ${max} entries${alternative}`;
  return v.pipe(v.array(item, message), v.minLength(min, message), v.maxLength(max, message));
}

/** Rejects unknown fields, so that a typo is not ignored. Unlike `strictObject`, it reports all of them. */
function mapping<Fields extends v.ObjectEntries>(fields: Fields, advice = '') {
  const names = Object.keys(fields).join(', ');
  const exact = v.objectWithRest(fields, v.never(`is not known here; known are ${names}`), 'is missing');
  const checked = v.pipe(
    v.custom<v.InferInput<typeof exact>>(isRecord, `must be a mapping with ${names}${advice}`),
    exact,
  );
  return checked as v.GenericSchema<unknown, v.InferOutput<v.ObjectSchema<Fields, undefined>>>;
}

const boolean = v.boolean(mustBe('true or false'));
/** 0 stands for a port that is drawn at the first start. */
const port = v.nullish(integer(0, 65_535), 0);
const range = v.nullish(text(/^[\d.]+\/\d+$/, 'an IPv4 range such as 10.50.0.0/16'));
export const namePattern = /^[a-z0-9]([a-z0-9-]{0,40}[a-z0-9])?$/;
const name = text(namePattern, 'a name of lower case letters, digits and dashes');
const flag = text(/^--[a-z][a-z0-9-]*(=.*)?$/, 'a flag such as --audit-log-maxage=7');

const labelPart = '[A-Za-z0-9]([\\w.-]{0,61}[A-Za-z0-9])?';
const dnsLabel = '[a-z0-9]([a-z0-9-]*[a-z0-9])?';
const labelKey = text(
  new RegExp(`^((?=.{1,253}/)${dnsLabel}(\\.${dnsLabel})*/)?${labelPart}$`),
  'a key such as example.com/disk',
);
const labelValue = text(new RegExp(`^(${labelPart})?$`), 'a string such as ssd or "true"');
const labels = v.pipe(
  v.custom<Record<string, string>>(isRecord, 'must be a mapping such as { disk: ssd }'),
  v.record(v.pipe(labelKey, v.regex(/^(?!kubernetes\.io\/(hostname|os|arch)$)/, 'is set by the kubelet')), labelValue),
);

/** As in a Node, or as `kubectl taint` takes it: `gpu=true:NoSchedule`. */
const taint = v.pipe(
  v.unknown(),
  v.transform((given): unknown =>
    typeof given === 'string' ? { .../^(?<key>[^=:]*)=?(?<value>[^:]*):?(?<effect>.*)/.exec(given)?.groups } : given,
  ),
  mapping({
    key: labelKey,
    value: v.nullish(labelValue, ''),
    effect: oneOf(['NoSchedule', 'PreferNoSchedule', 'NoExecute']),
  }),
);
const taints = v.pipe(
  list(taint, 0, 100),
  v.check(
    (all) => new Set(all.map(({ key, effect }) => `${key}:${effect}`)).size === all.length,
    'must be unique by key and effect',
  ),
);

export const nodeSchema = mapping({ name, port, labels: v.nullish(labels, {}), taints: v.nullish(taints, []) });
export type NodeConfig = v.InferOutput<typeof nodeSchema>;

/** A list of named components, or just their number. One without a name is named for its position, such as `node-2`. */
function components<Item extends v.GenericSchema>(prefix: string, item: Item, [min, max]: readonly [number, number]) {
  const expand = (given: unknown): unknown => {
    const entries = v.is(integer(min, max), given) ? Array.from({ length: given }, () => ({})) : given;
    if (!Array.isArray(entries)) return entries;
    return entries.map((entry: unknown, i) => (isRecord(entry) ? { name: `${prefix}-${i + 1}`, ...entry } : entry));
  };
  return v.nullish(v.pipe(v.unknown(), v.transform(expand), list(item, min, max, ', or their number')), 1);
}

export const maxNodes = 200;

export const clusterConfigSchema = mapping({
  /** It names the cluster's state directory. Default: the file's name. */
  name: v.nullish(name),
  /** `separate`: a process for each component. `one`: all in one process, still over their sockets. */
  processes: v.nullish(oneOf(['separate', 'one']), 'separate'),
  /** With `never` you can watch how a cluster handles a lost machine. */
  restart: v.nullish(oneOf(['always', 'never']), 'always'),
  /** `auto`: every port that is left out or 0 is drawn at the first start, and kept. */
  ports: v.nullish(oneOf(['fixed', 'auto']), 'auto'),
  /** The address in the kubeconfig. */
  apiLoadBalancer: v.nullish(mapping({ port }), {}),
  brain: v.nullish(
    mapping({
      heartbeatIntervalMs: v.nullish(integer(10, 10_000), 200),
      electionTimeoutMs: v.nullish(integer(50, 50_000), 1000),
      /** Mutual TLS for peers and clients. Without it every user of this machine can read and change everything. */
      tls: v.nullish(boolean, true),
      members: components('brain', mapping({ name, clientPort: port, peerPort: port }), [1, 7]),
    }),
    {},
  ),
  apiServers: components('apiserver', mapping({ name, port }), [1, 16]),
  /** Extra flags for each API server. `{name}` stands for the server's name. */
  apiServerFlags: v.nullish(list(flag, 0, 100), []),
  /** This and the next two are paths, which start at the config's directory. */
  admissionConfig: v.nullish(text(/./, 'the path of an AdmissionConfiguration')),
  schedulerConfig: v.nullish(text(/./, 'the path of a KubeSchedulerConfiguration')),
  /** Each start creates those that are missing. */
  initialObjects: v.nullish(text(/./, 'the path of a manifest')),
  /** Applied at each start, and when it changes. */
  manifests: v.nullish(text(/./, 'the path of a folder')),
  schedulers: v.nullish(integer(0, 16), 1),
  controllers: v.nullish(integer(0, 16), 1),
  /** Number of DNS servers. Only the sandbox runtime uses them. */
  dns: v.nullish(integer(0, 4), 2),
  /** A kubelet with its proxy is a node. */
  kubelets: components('node', nodeSchema, [0, maxNodes]),
  /** Name of a scheduler, controller manager, proxy or DNS server → the port of its metrics. Default: they serve none. */
  metricsPorts: v.nullish(
    v.record(v.string(), integer(1, 65_535), mustBe('a mapping from component names to ports')),
    {},
  ),
  /** `auto`: `sandbox` if a trial pod starts, else `process`. */
  runtime: v.nullish(oneOf(['auto', 'sandbox', 'process']), 'auto'),
  dualStack: v.nullish(boolean, false),
  images: v.nullish(
    mapping({
      /** A container whose image is unavailable runs the host program that its `command` names. */
      fallback: v.nullish(boolean, false),
      /** Mirrors, certificates and credentials. A relative path starts at the config's directory. */
      registries: v.nullish(text(/./, 'the path of a registries.yaml')),
    }),
    {},
  ),
  /** This and the timings of `nodes` are explained in `Timings`. */
  electionTtlSeconds: v.nullish(integer(1, 3600), 5),
  nodes: v.nullish(
    mapping(
      {
        monitorGraceSeconds: v.nullish(integer(1, 3600), 10),
        podEvictionSeconds: v.nullish(integer(0, 86_400), 0),
        shutdownGraceSeconds: v.nullish(integer(0, 3600), 0),
        /** Pods outlive `flotilla up`, and the next one adopts them. */
        keepPods: v.nullish(boolean, false),
      },
      '; the nodes themselves are `kubelets`',
    ),
    {},
  ),
  /** `ranges.ts` chooses the ranges that are left out. */
  network: v.nullish(
    mapping({
      /** Each node gets a /24. A loopback range is for the process runtime, any other for the sandbox; so with `serviceRange`. */
      podRange: range,
      serviceRange: range,
      nodeRange: range,
      /** Loopback addresses for Services of type LoadBalancer. */
      loadBalancerRange: range,
      /** The ports of 127.0.0.1 at which Ingresses answer as `NAME.localhost`. Default: ports of this cluster's own. */
      ingressPorts: v.nullish(
        mapping({ http: v.nullish(integer(1, 65_535)), https: v.nullish(integer(1, 65_535)) }),
        {},
      ),
      /** The TCP ports of this machine's localhost that pods reach as `host.flotilla.internal`. */
      hostPorts: v.nullish(list(integer(1, 65_535), 0, 100), []),
    }),
    {},
  ),
});

export type ClusterConfig = Readonly<v.InferOutput<typeof clusterConfigSchema> & { name: string }>;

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
