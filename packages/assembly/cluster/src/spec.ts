/**
 * The cluster spec: the machines of a cluster, their roles, and the settings that they share. It is plain data.
 * `up`, `init`, `join`, `startCluster` and `envtest` each write one; `planComponents` derives all the rest. A kind of
 * cluster that has components of its own extends the spec with their settings.
 */
import type { Taint } from '@flotilla/api';
import type { ApiServerFlags } from '@flotilla/apiserver';
import type { NodeIpv6 } from '@flotilla/network';

export interface ClusterSpec {
  readonly name: string;
  /** Absolute path of the cluster's state directory. */
  readonly stateDirectory: string;
  /** The name with which the cluster began: its directory may have been renamed since. Default: `name`. */
  readonly firstName?: string | undefined;
  readonly machines: readonly Machine[];
  readonly store: StoreSpec;
  /**
   * How components authenticate. `certificates`: each has its own, as with kubeadm. `tokens`: bearer tokens and one
   * shared serving certificate, which are much quicker to generate; it does not support workers.
   */
  readonly authentication: 'certificates' | 'tokens';
  readonly pki?: PkiSpec;
  readonly adminKubeconfig?: AdminKubeconfigSpec;
  readonly apiServer: ApiServerSpec;
  /** Default: kubeconfigs name the first API server. */
  readonly apiLoadBalancer?: ApiLoadBalancerSpec;
  /**
   * Set if servers come and go while the cluster runs. Leaders then learn of their replicas from the API servers that the
   * state directory lists. Default: `machines` has all replicas.
   */
  readonly discoversReplicas?: boolean;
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
  /** It has the CAs' keys. It issues the credentials, holds the administrator's clients, and runs the add-ons' controllers. */
  readonly isAdmin?: boolean;
  /** It runs nothing, but keeps its place, so that the other machines keep their addresses. */
  readonly absence?: 'stopped' | 'removed' | undefined;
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
  /** Default: the controller manager assigns one to the Node. */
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
      /** Addresses of members that the spec does not list. They have the same ports as its own. Default: none. */
      readonly otherMembers?: readonly string[];
      /** Whether clients stay with the spec's first member while it serves, so that another's death does not stall them. */
      readonly prefersFirst?: boolean;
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
  /** Each pod has its own network, mount and PID namespaces. */
  | { readonly type: 'sandbox' }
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
  /** Present in a dual-stack cluster. */
  readonly ipv6ServiceCidr?: string | undefined;
  /** The range from which Nodes get theirs. Absent if each worker's is in the spec. */
  readonly podCidr?: string;
  /** Without `podCidr`: the ranges that contain the pod CIDRs of all workers, also of future ones. */
  readonly workerPodCidrs?: readonly string[];
  /** Absent if Services of type LoadBalancer get no address of their own. */
  readonly loadBalancerCidr?: string;
}

export interface PkiSpec {
  /** Whether other machines trust the CAs. One that exists is then never replaced. */
  readonly keepsAuthorities: boolean;
  /** Ids of CAs to create besides those that sign the planned certificates. */
  readonly extraAuthorities: readonly string[];
  /** Whether a key is generated that encrypts Secrets at rest. */
  readonly hasEncryptionKey: boolean;
}

export interface AdminKubeconfigSpec {
  /** The names of its entries. Default: the cluster's name, and `flotilla-admin`. */
  readonly names?: { readonly contextName: string; readonly clusterName: string; readonly user: string } | undefined;
  /** Whether its certificates never expire. Default: they are renewed like all others. */
  readonly isPermanent?: boolean;
  /** Whether it verifies the server by the name of its Service, and so works at any address that leads to one. Default: false. */
  readonly usesServiceName?: boolean;
  /** The URL that it gives its users. Components still use that of the other kubeconfigs. Default: that URL. */
  readonly server?: string;
}

/** The one address of all API servers. The catalog must have a component of the kind `api-load-balancer` that serves it. */
export interface ApiLoadBalancerSpec {
  /** On the loopback. */
  readonly port: number;
  /** `host:port` for the nodes, if they have a network of their own. */
  readonly nodeAddress?: string | undefined;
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

/** Offsets of the Services `kubernetes` and `kube-dns` in the Service range, as with kubeadm. */
export const serviceOffsets = { api: 1, dns: 10 } as const;

/** A name that every API server's certificate has, whatever its address. */
export const apiServerName = 'kubernetes.default.svc';
