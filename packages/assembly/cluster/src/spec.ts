/**
 * The cluster spec: the machines of a cluster, their roles, and the settings that they share. It is plain data.
 * `up`, `init`, `join`, `startCluster` and `envtest` each write one; `planComponents` derives all the rest.
 */
import type { Taint } from '@flotilla/api';
import type { ApiServerFlags } from '@flotilla/apiserver';
import type { NodeIpv6 } from '@flotilla/network';

export interface ClusterSpec {
  readonly name: string;
  /** Absolute path of the cluster's state directory. */
  readonly stateDirectory: string;
  /** The context in the administrator's kubeconfig of a local cluster. Default: `name`. */
  readonly contextName?: string;
  /** The name with which the cluster began: its directory may have been renamed since. Default: `name`. */
  readonly firstName?: string | undefined;
  /** The first machine issues the credentials. */
  readonly machines: readonly Machine[];
  readonly store: StoreSpec;
  /**
   * How components authenticate. `certificates`: each has its own, as with kubeadm. `tokens`: bearer tokens and one
   * shared serving certificate, which are much quicker to generate; it does not support workers.
   */
  readonly authentication: 'certificates' | 'tokens';
  readonly apiServer: ApiServerSpec;
  /** Absolute path of a KubeSchedulerConfiguration. Default: Kubernetes' default profile. */
  readonly schedulerConfig?: string | undefined;
  /** Enabled controllers, in the syntax of `--controllers`. */
  readonly controllers: readonly string[];
  /** The gRPC client of the scheduler and the controller manager. Default: theirs, `grpc-js`. */
  readonly grpcEngine?: 'builtin' | 'grpc-js' | undefined;
  /** Absent if the cluster has no workers. With `keepPods`, pods outlive the supervisor. */
  readonly runtime?: RuntimeSpec & { readonly keepPods: boolean };
  readonly images?: ImagesSpec;
  readonly network: NetworkSpec;
  /** Component name → the port at which it serves health and metrics. Default: only API servers and kubelets serve them. */
  readonly metricsPorts?: Readonly<Record<string, number>>;
  readonly timings: Timings;
  readonly supervision: Supervision;
}

export interface Machine {
  /** Unique in the cluster. A worker's node has this name. */
  readonly name: string;
  /** IPv4 address at which the other machines reach it. */
  readonly address: string;
  readonly server?: ServerRole;
  readonly worker?: WorkerRole;
  readonly gateway?: GatewayRole;
  readonly host?: HostRole;
  /** It runs nothing, but keeps its place, so that the other machines keep their addresses. */
  readonly absence?: 'stopped' | 'removed' | undefined;
  /** It was added to a running local cluster, whose namespaces were created without it. */
  readonly isLate?: boolean;
  /** Number of simulated nodes that it registers. */
  readonly simulatedNodes?: number;
}

/** The control plane of one machine. A server may lack any part: a local cluster can have three members and one API server. */
export interface ServerRole {
  readonly member?: { readonly name: string; readonly clientPort: number; readonly peerPort: number } | undefined;
  /** With port 0 the system picks one, and only this machine's components learn it. */
  readonly apiServer?: { readonly name: string; readonly port: number } | undefined;
  readonly scheduler?: { readonly name: string } | undefined;
  readonly controllers?: { readonly name: string } | undefined;
}

/** A node: kubelet and proxy. */
export interface WorkerRole {
  readonly kubeletPort: number;
  /** Absent on a host: the controller manager assigns it to the Node. */
  readonly podCidr?: string;
  /** Present in a dual-stack cluster. */
  readonly ipv6?: NodeIpv6;
  /** Addresses in the kubelet's serving certificate, besides the node's name and `localhost`. */
  readonly certSans: readonly string[];
  /** Absent if the node has neither. */
  readonly settings?: NodeSettings;
}

export interface NodeSettings {
  readonly labels: Readonly<Record<string, string>>;
  readonly taints: readonly Taint[];
}

/** The user's machine in a local cluster. It hosts the cluster namespaces, and makes the API and Services reachable. */
export interface GatewayRole {
  /** Port of the API load balancer. */
  readonly apiPort: number;
  readonly ingressAddress: string;
  /** The ingress controller's ports at 127.0.0.1. */
  readonly ingressPorts: { readonly http: number; readonly https: number };
  /** The address of `host.flotilla.internal` inside the cluster namespaces, and the ports that lead from there to localhost. */
  readonly hostAccess: { readonly address: string; readonly ports: readonly number[] };
}

/** A real machine, set up by `init` or `join`. Its spec lists no other machine, because those come and go. */
export interface HostRole {
  /** Port of the API load balancer on its loopback. */
  readonly apiPort: number;
  /** Addresses of the other servers, as far as they were known at the start. */
  readonly otherServers: readonly string[];
}

export type StoreSpec =
  /** The servers' members, on disk. */
  | {
      readonly type: 'replicated';
      /** Member name → the peer port that it advertises, wherever it listens now. Default: its present one. */
      readonly firstPeerPorts?: ReadonlyMap<string, number> | undefined;
      readonly tls: boolean;
      readonly heartbeatIntervalMs: number;
      readonly electionTimeoutMs: number;
      /** The `--initial-cluster` of a member that joins a running store. Default: the spec's members found a new one. */
      readonly joins?: string | undefined;
    }
  /** One member in memory, on the first machine. */
  | { readonly type: 'memory' }
  /** Any etcd that is already running. */
  | { readonly type: 'external'; readonly endpoints: readonly string[]; readonly tls: StoreTlsFiles | undefined };

/** Paths of the PEM files with which a client connects to the store. */
export interface StoreTlsFiles {
  readonly authority: string;
  readonly certificate: string | undefined;
  readonly key: string | undefined;
}

export interface ApiServerSpec {
  /** Addresses in the serving certificate, besides `localhost` and the names of the Service `kubernetes`. */
  readonly certSans: readonly string[];
  /** Overrides the planned options. */
  readonly options?: Partial<ApiServerFlags> | undefined;
  /** Extra flags from the user, which override all options. `{name}` stands for the server's name. */
  readonly flags?: readonly string[];
}

export type RuntimeSpec =
  /** In a local cluster, the workers are network namespaces inside the gateway's cluster namespaces. */
  | { readonly type: 'sandbox' }
  /** Only on a host. */
  | { readonly type: 'containerd'; readonly endpoint: string }
  /** `advice` tells users how to get the sandbox, if it was tried and failed. */
  | { readonly type: 'process'; readonly advice?: string };

export interface ImagesSpec {
  /** Whether a container whose image is unavailable runs the host's program. */
  readonly fallback: boolean;
  /** Absolute path of a `registries.yaml`. */
  readonly registries?: string | undefined;
}

export interface NetworkSpec {
  readonly serviceCidr: string;
  /** The range from which Nodes get theirs. Absent if each worker's is in the spec. */
  readonly podCidr?: string;
  /** Present in a local cluster with the sandbox runtime: the gateway's address in the nodes' network, and that network's prefix length. */
  readonly gateway?: { readonly address: string; readonly prefixLength: number };
  /** In a local cluster: the ranges that contain the pod CIDRs of all workers, also of future ones. */
  readonly localPodCidrs?: readonly string[];
  /** Present in a dual-stack cluster. `gateway` is in CIDR notation. */
  readonly ipv6?: { readonly gateway: string; readonly serviceCidr: string };
  /** Absent if pods have no `resolv.conf` of their own. */
  readonly dns?: ClusterDns;
  /** Absent if Services of type LoadBalancer get no address. */
  readonly loadBalancerCidr?: string;
}

export interface ClusterDns {
  /** ClusterIP of the Service `kube-dns`. */
  readonly address: string;
  /** Addresses of the DNS servers behind it. */
  readonly servers: readonly string[];
}

export interface Timings {
  /** Longest time that a dead scheduler or controller manager stays the leader, if it has other replicas. */
  readonly electionTtlSeconds: number;
  /** A node whose last heartbeat is older is NotReady. */
  readonly monitorGraceSeconds: number;
  /** How long pods then tolerate that node. */
  readonly podEvictionSeconds: number;
  /** The same for a node that reports that it is not ready, as while its runtime restarts. Default: `podEvictionSeconds`. */
  readonly notReadyEvictionSeconds?: number;
  /** How long a node keeps a pressure condition, and so takes no pods, after the shortage has ended. Default: the kubelet's 300. */
  readonly pressureTransitionSeconds?: number;
  /** Grace period of pods when their kubelet shuts down. */
  readonly shutdownGraceSeconds: number;
}

export const kubernetesTimings: Timings = {
  electionTtlSeconds: 15,
  monitorGraceSeconds: 50,
  podEvictionSeconds: 300,
  shutdownGraceSeconds: 0,
};

export interface Supervision {
  /**
   * `separate`: each daemon has a process. `grouped`: those of one group in the catalog share a process. `one`:
   * components run in the supervisor's process, except those that need other namespaces.
   */
  readonly processes: 'separate' | 'grouped' | 'one';
  /** Whether a process that exits is restarted. */
  readonly restart: boolean;
  /** Whether a process that fails before it was ever ready is restarted too. Default: it fails the start. */
  readonly retriesStart?: boolean;
  /** Whether each daemon has a log file in the state directory. Required for separate processes. */
  readonly logFiles: boolean;
}

/** The ports of these components in Kubernetes. */
export const metricsPorts = { scheduler: 10259, controllers: 10257, proxy: 10249, dns: 9153 } as const;

export const loopback = '127.0.0.1';

/** The port at which nodes and pods reach the API at the gateway's address. */
export const gatewayApiPort = 6443;
