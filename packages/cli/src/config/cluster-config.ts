/**
 * The content of a file under cluster-configs/: the components of a cluster, where they listen, and the few times that
 * people want to choose. README.md documents each field; this file defines them.
 */
import { type Path, type Schema, boolean, integer, list, oneOf, optional, record, text } from '@flotilla/base/schema';

export interface BrainMemberConfig {
  readonly name: string;
  readonly clientPort: number;
  readonly peerPort: number;
}

export interface ListenerConfig {
  readonly name: string;
  readonly port: number;
}

export interface ClusterConfig {
  /** State is kept under `.flotilla/<name>/`. */
  readonly name: string;
  /** `separate`: one process for each component; `one`: all in one process, still over their sockets. */
  readonly processes: 'separate' | 'one';
  /** Whether a process that ends is started again; with `never` you can watch how a cluster handles a lost machine. */
  readonly restart: 'always' | 'never';
  /** `auto`: every port left out or 0 is drawn when the cluster is first started, and kept. */
  readonly ports: 'fixed' | 'auto';
  /** The one address of the kubeconfig, which forwards to API servers that live. */
  readonly frontDoor: { readonly port: number };
  readonly brain: {
    readonly heartbeatIntervalMs: number;
    readonly electionTimeoutMs: number;
    /**
     * Members speak TLS, with each other and with clients, and accept only callers with a certificate. False: every
     * user of this machine may read and change everything.
     */
    readonly tls: boolean;
    readonly members: readonly BrainMemberConfig[];
  };
  readonly apiServers: readonly ListenerConfig[];
  /** Each API server gets them after the flags that `up` sets. `{name}` stands for the server's name. */
  readonly apiServerFlags: readonly string[];
  readonly schedulers: number;
  readonly controllers: number;
  /** DNS servers; only pods that have a network of their own can ask them. */
  readonly dns: number;
  /** A kubelet with its proxy is a node. */
  readonly kubelets: readonly ListenerConfig[];
  /** The runtime of pods: `sandbox` gives each its own network, files and processes, `process` none. `auto` takes the best that works. */
  readonly runtime: 'auto' | 'sandbox' | 'process';
  /** Pods also get an IPv6 address, and services can have one. */
  readonly dualStack: boolean;
  /** How long a dead leading scheduler or controller manager stays the leader, at most. */
  readonly electionTtlSeconds: number;
  readonly nodes: {
    /** A node whose heartbeat is older counts as dead. */
    readonly monitorGraceSeconds: number;
    /** How long pods wait for a dead node to come back before they move. */
    readonly podEvictionSeconds: number;
    /**
     * The time that pods get to end when the cluster stops. System pods end after the others. 0: all pods end at once,
     * within 1.5 s.
     */
    readonly shutdownGraceSeconds: number;
    /** Pods outlive `flotilla up`, and the next one takes them over. */
    readonly keepPods: boolean;
  };
  readonly network: {
    /** Addresses of pods that are plain processes; each node has a /24 of it. */
    readonly podRange: string;
    /** Addresses of the services, where pods are plain processes. */
    readonly serviceRange: string;
    /** Addresses of this machine for services of type LoadBalancer. */
    readonly loadBalancerRange: string;
  };
}

/** 0 means that a free port is chosen at random. */
const port = optional(integer({ min: 0, max: 65_535 }), 0);
const name = text(/^[a-z0-9]([a-z0-9-]{0,40}[a-z0-9])?$/, 'a name of lower case letters, digits and dashes');
const range = text(/^127\.\d{1,3}\.\d{1,3}\.\d{1,3}\/\d{1,2}$/, 'a range of loopback addresses such as 127.10.0.0/16');
const flag = text(/^--[a-z][a-z0-9-]*(=.*)?$/, 'a flag such as --audit-log-maxage=7');
const seconds = integer({ min: 1, max: 3600 });

/**
 * Checks only the shape. `checkMeaning` has the rules about several fields.
 * @param fallbackName the cluster's name when the file gives none
 */
export function clusterConfigSchema(fallbackName: string): Schema<ClusterConfig> {
  return record<ClusterConfig>({
    name: optional(name, fallbackName),
    processes: optional(oneOf(['separate', 'one']), 'separate'),
    restart: optional(oneOf(['always', 'never']), 'always'),
    ports: optional(oneOf(['fixed', 'auto']), 'fixed'),
    frontDoor: optional(record({ port }), { port: 0 }),
    brain: record({
      heartbeatIntervalMs: optional(integer({ min: 10, max: 10_000 }), 200),
      electionTimeoutMs: optional(integer({ min: 50, max: 50_000 }), 1000),
      tls: optional(boolean, true),
      members: list(record({ name, clientPort: port, peerPort: port }), { min: 1, max: 7 }),
    }),
    apiServers: list(record({ name, port }), { min: 1, max: 16 }),
    apiServerFlags: optional(list(flag, { min: 0, max: 100 }), []),
    schedulers: optional(integer({ min: 0, max: 16 }), 1),
    controllers: optional(integer({ min: 0, max: 16 }), 1),
    dns: optional(integer({ min: 0, max: 4 }), 2),
    kubelets: list(record({ name, port }), { min: 0, max: 200 }),
    runtime: optional(oneOf(['auto', 'sandbox', 'process']), 'auto'),
    dualStack: optional(boolean, false),
    electionTtlSeconds: optional(seconds, 5),
    nodes: optional(
      record({
        monitorGraceSeconds: optional(seconds, 10),
        podEvictionSeconds: optional(integer({ min: 0, max: 86_400 }), 0),
        shutdownGraceSeconds: optional(integer({ min: 0, max: 3600 }), 0),
        keepPods: optional(boolean, false),
      }),
      { monitorGraceSeconds: 10, podEvictionSeconds: 0, shutdownGraceSeconds: 0, keepPods: false },
    ),
    network: record({
      podRange: range,
      serviceRange: range,
      loadBalancerRange: optional(range, '127.12.0.0/16'),
    }),
  });
}

export interface PortUse {
  readonly path: Path;
  /** The owner's name, for messages. */
  readonly owner: string;
  readonly port: number;
}

/** Every port of a cluster, with its place in the config. */
export function portUses(config: ClusterConfig): readonly PortUse[] {
  return [...controlPlanePorts(config), ...kubeletPorts(config)];
}

/** The kubelets' ports. A kubelet listens in its node's network, which may differ from the machine's network. */
export function kubeletPorts({ kubelets }: ClusterConfig): readonly PortUse[] {
  return kubelets.map(({ name, port }, i) => ({ path: ['kubelets', i, 'port'], owner: name, port }));
}

export function controlPlanePorts(config: ClusterConfig): readonly PortUse[] {
  return [
    { path: ['frontDoor', 'port'], owner: 'the front door', port: config.frontDoor.port },
    ...config.brain.members.flatMap(({ name, clientPort, peerPort }, i) => [
      { path: ['brain', 'members', i, 'clientPort'], owner: `${name}'s clients`, port: clientPort },
      { path: ['brain', 'members', i, 'peerPort'], owner: `${name}'s peers`, port: peerPort },
    ]),
    ...config.apiServers.map(({ name, port }, i) => ({ path: ['apiServers', i, 'port'], owner: name, port })),
  ];
}
