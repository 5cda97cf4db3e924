/**
 * Defines the cluster spec: plain data that describes a cluster's machines, their roles and their shared settings.
 * `up`, `init`, `join`, `startCluster` and `envtest` each build a spec, and `planComponents` derives everything else
 * from it. A type of cluster with additional components extends the spec with their settings.
 */
import type { Taint } from '@flotilla/api';
import type { ApiServerFlags } from '@flotilla/apiserver';
import type { NodeIpv6 } from '@flotilla/network';

export interface ClusterSpec {
  readonly name: string;
  /** Absolute path of the cluster's state directory. */
  readonly stateDirectory: string;
  /** The cluster's original name. It differs from `name` if the state directory has been renamed. Default: `name`. */
  readonly firstName?: string | undefined;
  readonly machines: readonly Machine[];
  readonly store: StoreSpec;
  /**
   * How components authenticate. With `certificates`, each component has its own certificate, as with kubeadm. With
   * `tokens`, components use bearer tokens and one shared serving certificate, which is much faster to generate but
   * does not support workers.
   */
  readonly authentication: 'certificates' | 'tokens';
  readonly pki?: PkiSpec;
  readonly adminKubeconfig?: AdminKubeconfigSpec;
  readonly apiServer: ApiServerSpec;
  /** The load balancer in front of the API servers. Default: none, and kubeconfigs point to the first API server. */
  readonly apiLoadBalancer?: ApiLoadBalancerSpec;
  /**
   * Set if servers can join and leave while the cluster runs. Leader-elected components then find their replicas
   * through the list of API servers in the state directory. Default: all replicas are listed in `machines`.
   */
  readonly discoversReplicas?: boolean;
  /** Absolute path of a KubeSchedulerConfiguration. Default: Kubernetes' default profile. */
  readonly schedulerConfig?: string | undefined;
  /** Enabled controllers, in the syntax of `--controllers`. */
  readonly controllers: readonly string[];
  /** The gRPC client of the scheduler and the controller manager. Default: `grpc-js`. */
  readonly grpcEngine?: 'builtin' | 'grpc-js' | undefined;
  /**
   * The container runtime. Absent if the cluster has no workers. With `keepPods`, pods keep running after the
   * supervisor exits.
   */
  readonly runtime?: RuntimeSpec & { readonly keepPods: boolean };
  readonly images?: ImagesSpec;
  readonly network: NetworkSpec;
  /**
   * The port on which each component serves health checks and metrics, by component name. Default: only API servers and
   * kubelets serve them.
   */
  readonly metricsPorts?: Readonly<Record<string, number>>;
  readonly timings: Timings;
  readonly supervision: Supervision;
}

export interface Machine {
  /** The machine's name, which is unique in the cluster. For a worker it is also the Node's name. */
  readonly name: string;
  /** The IPv4 address at which other machines reach this machine. */
  readonly address: string;
  readonly server?: ServerRole;
  readonly worker?: WorkerRole;
  /**
   * Whether this machine has the CAs' private keys. Such a machine issues the credentials, opens the administrator's
   * clients, and runs the add-ons' controllers.
   */
  readonly isAdmin?: boolean;
  /**
   * Set if the machine has been stopped or removed. It then runs nothing, but stays in the list so that the other
   * machines keep their addresses.
   */
  readonly absence?: 'stopped' | 'removed' | undefined;
  /** The number of simulated nodes that this machine registers. */
  readonly simulatedNodes?: number;
}

/**
 * The control plane components of one machine. Each is optional: for example, a local cluster can have three store
 * members and one API server.
 */
export interface ServerRole {
  readonly member?: { readonly name: string; readonly clientPort: number; readonly peerPort: number } | undefined;
  /**
   * The machine's API server. With port 0 the operating system picks a port, which only the components on this machine
   * can find out.
   */
  readonly apiServer?: { readonly name: string; readonly port: number } | undefined;
  readonly scheduler?: { readonly name: string } | undefined;
  readonly controllers?: { readonly name: string } | undefined;
}

/** The settings of a machine that runs a node, which consists of a kubelet and a proxy. */
export interface WorkerRole {
  readonly kubeletPort: number;
  /** The node's pod CIDR. Default: the controller manager allocates one. */
  readonly podCidr?: string;
  /** The node's IPv6 address and IPv6 pod CIDR. Set only in a dual-stack cluster. */
  readonly ipv6?: NodeIpv6;
  /** Addresses in the kubelet's serving certificate, besides the node's name and `localhost`. */
  readonly certSans: readonly string[];
  /** The node's labels and taints. Absent if it has neither. */
  readonly settings?: NodeSettings;
}

export interface NodeSettings {
  readonly labels: Readonly<Record<string, string>>;
  readonly taints: readonly Taint[];
}

export type StoreSpec =
  /** A replicated store whose members run on the servers and keep their data on disk. */
  | {
      readonly type: 'replicated';
      /**
       * The peer port that each member had at its first start, by member name. A member keeps advertising this port
       * even if it now listens on another. Default: its current peer port.
       */
      readonly firstPeerPorts?: ReadonlyMap<string, number> | undefined;
      readonly tls: boolean;
      readonly heartbeatIntervalMs: number;
      readonly electionTimeoutMs: number;
      /**
       * The `--initial-cluster` value of a member that joins a running store. Default: the members in the spec
       * bootstrap a new store.
       */
      readonly joins?: string | undefined;
      /**
       * The addresses of store members that are not listed in the spec. They use the same ports as the listed members.
       * Default: none.
       */
      readonly otherMembers?: readonly string[];
      /**
       * Whether clients use the spec's first member as long as it is available, so that the failure of another member
       * does not stall them.
       */
      readonly prefersFirst?: boolean;
    }
  /** A single-member store that runs on the first machine and keeps its data in memory. */
  | { readonly type: 'memory' }
  /** An external etcd cluster that is already running. */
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
  /** API server options that override the planned options. */
  readonly options?: Partial<ApiServerFlags> | undefined;
  /** Extra flags from the user, which override all options. `{name}` is replaced with the API server's name. */
  readonly flags?: readonly string[];
}

export type RuntimeSpec =
  /** Each pod has its own network, mount and PID namespaces. */
  | { readonly type: 'sandbox' }
  | { readonly type: 'containerd'; readonly endpoint: string }
  /**
   * Pods run as plain processes. If the sandbox runtime was tried and failed, `advice` explains to the user how to make
   * it work.
   */
  | { readonly type: 'process'; readonly advice?: string };

export interface ImagesSpec {
  /** Whether a container whose image is unavailable runs its command with the host's programs instead. */
  readonly fallback: boolean;
  /** Absolute path of a `registries.yaml`. */
  readonly registries?: string | undefined;
}

export interface NetworkSpec {
  readonly serviceCidr: string;
  /** The IPv6 Service CIDR. Set only in a dual-stack cluster. */
  readonly ipv6ServiceCidr?: string | undefined;
  /**
   * The cluster CIDR from which each Node's pod CIDR is allocated. Absent if the spec gives each worker a fixed pod
   * CIDR.
   */
  readonly podCidr?: string;
  /**
   * The CIDRs that contain the pod CIDRs of all current and future workers. Used when each worker has a fixed pod CIDR
   * instead of one allocated from the cluster's `podCidr`.
   */
  readonly workerPodCidrs?: readonly string[];
  /** The CIDR from which Services of type LoadBalancer get their addresses. Absent if they get no dedicated address. */
  readonly loadBalancerCidr?: string;
  /** Whether pods start even if their NetworkPolicies can't be enforced. Default: false. */
  readonly allowsUnenforcedPolicies?: boolean;
}

export interface PkiSpec {
  /** If true, an existing CA is never replaced. Set this when other machines trust the CAs. */
  readonly keepsAuthorities: boolean;
  /** Ids of CAs to create besides those that sign the planned certificates. */
  readonly extraAuthorities: readonly string[];
  /** Whether to generate a key for encrypting Secrets at rest. */
  readonly hasEncryptionKey: boolean;
}

export interface AdminKubeconfigSpec {
  /**
   * The names of the kubeconfig's context, cluster and user entries. Default: the cluster's name, and `flotilla-admin`
   * for the user.
   */
  readonly names?: { readonly contextName: string; readonly clusterName: string; readonly user: string } | undefined;
  /** Whether the administrator's certificates never expire. Default: they are renewed like all other certificates. */
  readonly isPermanent?: boolean;
  /**
   * Whether the kubeconfig verifies the API server by the name `kubernetes.default.svc`, so that it works with any
   * address that reaches an API server. Default: false.
   */
  readonly usesServiceName?: boolean;
  /**
   * The server URL in the administrator's kubeconfig. Default: the URL in the components' kubeconfigs. Components
   * always use that URL, even if this field is set.
   */
  readonly server?: string;
}

/**
 * The settings of the load balancer that gives all API servers a single address. The catalog must have a component of
 * kind `api-load-balancer` that implements it.
 */
export interface ApiLoadBalancerSpec {
  /** The load balancer's port on the loopback address. */
  readonly port: number;
  /** The `host:port` at which nodes reach the load balancer, if they are in a separate network. */
  readonly nodeAddress?: string | undefined;
}

export interface Timings {
  /**
   * The leader election lease duration: the longest time until another replica takes over from a dead scheduler or
   * controller manager.
   */
  readonly electionTtlSeconds: number;
  /** How long a node may go without a heartbeat before it is marked NotReady. */
  readonly monitorGraceSeconds: number;
  /** How long pods stay on an unreachable node before they are evicted. */
  readonly podEvictionSeconds: number;
  /**
   * How long pods stay on a node that reports itself as not ready, for example while its runtime restarts, before they
   * are evicted. Default: `podEvictionSeconds`.
   */
  readonly notReadyEvictionSeconds?: number;
  /**
   * How long a node keeps a pressure condition, and therefore accepts no pods, after the shortage has ended. Default:
   * 300, as in the kubelet.
   */
  readonly pressureTransitionSeconds?: number;
  /** How long the files of a deleted or replaced volume stay in the trash. Default: three days. */
  readonly volumeTrashSeconds?: number | undefined;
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
   * How components are distributed over processes. `separate`: each daemon runs as its own process. `grouped`: the
   * daemons of each catalog group share a process. `one`: all components run in the supervisor's process, except those
   * that need other Linux namespaces.
   */
  readonly processes: 'separate' | 'grouped' | 'one';
  /** Whether a process that exits is restarted. */
  readonly restart: boolean;
  /**
   * Whether a process is restarted even if it fails before it has ever been ready. Default: such a failure aborts the
   * cluster's start.
   */
  readonly retriesStart?: boolean;
  /** Whether each daemon has a log file in the state directory. Required for separate processes. */
  readonly logFiles: boolean;
}

export const loopback = '127.0.0.1';

/** Offsets of the Services `kubernetes` and `kube-dns` in the Service range, as with kubeadm. */
export const serviceOffsets = { api: 1, dns: 10 } as const;

/** A DNS name that is in every API server's certificate, regardless of the server's address. */
export const apiServerName = 'kubernetes.default.svc';
