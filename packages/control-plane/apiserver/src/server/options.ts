/** The options of `startApiServer`. `flags.ts` derives them from command-line flags. */
import type { LiveKinds, StatusReport } from '@flotilla/api';
import type { Clock, Logger, Randomness } from '@flotilla/base';
import type { FlagValues } from '@flotilla/base/metrics';
import type { OutsideHttps } from '@flotilla/base/outside-https';
import type { ChannelTls } from '@flotilla/wire';
import type { PluginSettings } from '../admission/plugins/configuration.ts';
import type { PluginChoice } from '../admission/plugins/order.ts';
import type { TolerationDefaults } from '../admission/plugins/default-toleration-seconds.ts';
import type { AdvertisedAddress } from '../bootstrap/kubernetes-service.ts';
import type { ProxyCertificate } from '../aggregation/server-access.ts';
import type { AuditLogOptions } from '../audit/rotation.ts';
import type { AuditPolicy } from '../audit/policy.ts';
import type { AccessOptions } from './access.ts';
import type { ClusterDial } from '../egress/dial.ts';
import type { EncryptionRules } from '../encryption/configuration.ts';
import type { ProcessGroup } from '../processes/group.ts';
import type { KubeletTls } from '../subresources/kubelet-access.ts';

/** The options of an API server. All certificates and keys are in PEM format. */
export interface ApiServerOptions extends AccessOptions {
  readonly etcdServers: readonly string[];
  /**
   * If true, the first of `etcdServers` is used whenever it is available, instead of the store's leader (`prefersFirst`
   * of the etcd client). Default: false.
   */
  readonly etcdPrefersFirst?: boolean;
  readonly etcdTls?: ChannelTls | undefined;
  /** The rules for encryption at rest. Default: no encryption. */
  readonly encryption?: EncryptionRules | undefined;
  /** The audit policy and log file. Default: no audit log. */
  readonly audit?: { readonly policy: AuditPolicy; readonly log: AuditLogOptions } | undefined;
  /** Interval between compactions of the store; 0 disables them on this server. Default: 5 minutes. */
  readonly compactionIntervalMs?: number;
  /**
   * The delay between loading the watch cache of pods and loading the caches of the other built-in resources. Loading
   * them in advance lets this server take over the watches of another API server. Default: those caches load on their
   * first use.
   */
  readonly cacheWarmUpDelayMs?: number;
  /** The IP address to listen on. Default: 127.0.0.1. */
  readonly bindAddress?: string;
  /** The TLS port to listen on. 0 picks a free port. */
  readonly securePort: number;
  readonly tlsCert: string;
  readonly tlsKey: string;
  readonly kubeletTls?: KubeletTls;
  /**
   * The node address types that are used to reach kubelets, in order of preference. Default: InternalIP, Hostname,
   * InternalDNS, ExternalIP.
   */
  readonly kubeletAddressTypes?: readonly string[];
  /** The front proxy client certificate for calls to aggregated API servers. */
  readonly proxyCertificate?: ProxyCertificate;
  /** Dials addresses in the cluster network. Default: a direct TCP connection. */
  readonly dialCluster?: ClusterDial;
  /** The CAs and the proxy for webhooks and OIDC providers. Default: those of this process's environment. */
  readonly outsideHttps?: OutsideHttps;
  /** The Service CIDR, or two for dual-stack. Without one, Services get no cluster IPs. */
  readonly serviceClusterIpRange?: string | undefined;
  /** The port range for NodePort Services. Default: 30000-32767. */
  readonly serviceNodePortRange?: string;
  /** The address at which pods reach this server. Without it there is no `kubernetes` Service. */
  readonly advertised?: AdvertisedAddress;
  /** The admission plugins to enable or disable. Default: the default plugins of Kubernetes, and `NodeRestriction`. */
  readonly admissionPlugins?: PluginChoice;
  readonly pluginSettings?: PluginSettings;
  /** The default `tolerationSeconds` for the not-ready and unreachable taints. Default: 300 s each. */
  readonly tolerations?: TolerationDefaults;
  /**
   * This value plus `maxMutatingRequestsInFlight` is the concurrency limit (number of seats) that all priority levels
   * share. Default: 400.
   */
  readonly maxRequestsInFlight?: number;
  /** This value plus `maxRequestsInFlight` is the concurrency limit that all priority levels share. Default: 200. */
  readonly maxMutatingRequestsInFlight?: number;
  /** The timeout of requests that are not long-running. Default: 60 s. */
  readonly requestTimeoutMs?: number;
  /** Number of events that the watch cache keeps per kind. Default: 8,192. */
  readonly windowCapacity?: number;
  /** Maximum memory that the events in the watch cache may retain, per kind. Default: 16 MiB. */
  readonly windowMaxBytes?: number;
  /** Number of events that may queue for one watcher before it is terminated. Default: 8,192. */
  readonly watcherCapacity?: number;
  /** Maximum memory that all clients together hold in requests, unread responses and events. Default: 320 MiB. */
  readonly clientMemoryBytes?: number;
  /** The served kinds; the server follows changes to them. Default: the built-in kinds. */
  readonly kinds?: LiveKinds;
  /** The directory with the dashboard's static files. Default: no dashboard. */
  readonly dashboardDirectory?: string;
  /**
   * Runs the cluster health checks and returns their findings, for `/flotilla/status` and `/metrics/findings`. Default:
   * these paths are not served.
   */
  readonly checkCluster?: ((signal: AbortSignal) => Promise<StatusReport>) | undefined;
  /**
   * The directory of an image store whose blobs are served under `/flotilla/images/`. Default: no images are served.
   */
  readonly sharedImagesDirectory?: string | undefined;
  /** The flags that `/flagz` lists. Default: none. */
  readonly flags?: FlagValues;
  /** The other processes of this server. Default: it has only this one. */
  readonly processes?: ProcessGroup;
  /** Aborts the server's startup while it is waiting for the store. */
  readonly signal?: AbortSignal;
  readonly clock?: Clock;
  readonly randomness?: Randomness;
  readonly logger?: Logger;
}
