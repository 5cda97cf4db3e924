/** The options of `startApiServer`. `flags.ts` derives them from command-line flags. */
import type { Finding, LiveKinds } from '@flotilla/api';
import type { Clock, Logger, Randomness } from '@flotilla/base';
import type { ChannelTls } from '@flotilla/wire';
import type { PluginSettings } from '../admission/plugins/configuration.ts';
import type { PluginChoice } from '../admission/plugins/order.ts';
import type { TolerationDefaults } from '../admission/plugins/default-toleration-seconds.ts';
import type { AdvertisedAddress } from '../bootstrap/kubernetes-service.ts';
import type { ProxyCertificate } from '../aggregation/server-access.ts';
import type { AuditLogOptions } from '../audit/log-file.ts';
import type { AuditPolicy } from '../audit/policy.ts';
import type { AccessOptions } from './access.ts';
import type { ClusterDial } from '../egress/dial.ts';
import type { EncryptionRules } from '../encryption/configuration.ts';
import type { KubeletTls } from '../subresources/kubelet-access.ts';

/** Certificates and keys are PEM. */
export interface ApiServerOptions extends AccessOptions {
  readonly etcdServers: readonly string[];
  /** See `prefersFirst` of the etcd client. Default: false. */
  readonly etcdPrefersFirst?: boolean;
  readonly etcdTls?: ChannelTls | undefined;
  /** Encryption at rest. Default: none. */
  readonly encryption?: EncryptionRules | undefined;
  /** The audit policy and log file. Default: no audit log. */
  readonly audit?: { readonly policy: AuditPolicy; readonly log: AuditLogOptions } | undefined;
  /** Interval between compactions of the store; 0 disables them on this server. Default: 5 minutes. */
  readonly compactionIntervalMs?: number;
  /** Default: 127.0.0.1. */
  readonly bindAddress?: string;
  /** 0 picks a free port. */
  readonly securePort: number;
  readonly tlsCert: string;
  readonly tlsKey: string;
  readonly kubeletTls?: KubeletTls;
  /** The types of a node's addresses at which its kubelet is reached, best first. Default: InternalIP, Hostname, InternalDNS, ExternalIP. */
  readonly kubeletAddressTypes?: readonly string[];
  /** The front proxy client certificate for calls to aggregated API servers. */
  readonly proxyCertificate?: ProxyCertificate;
  /** Dials addresses in the cluster network. Default: a direct TCP connection. */
  readonly dialCluster?: ClusterDial;
  /** The Service CIDR, or two for dual-stack. Without one, Services get no cluster IPs. */
  readonly serviceClusterIpRange?: string | undefined;
  /** Default: 30000-32767. */
  readonly serviceNodePortRange?: string;
  /** The address at which pods reach this server. Without it there is no `kubernetes` Service. */
  readonly advertised?: AdvertisedAddress;
  /** Default: the default plugins of Kubernetes, and `NodeRestriction`. */
  readonly admissionPlugins?: PluginChoice;
  readonly pluginSettings?: PluginSettings;
  /** The default `tolerationSeconds` for the not-ready and unreachable taints. Default: 300 s each. */
  readonly tolerations?: TolerationDefaults;
  /** Together with `maxMutatingRequestsInFlight`, the total number of seats of all priority levels. Default: 400. */
  readonly maxRequestsInFlight?: number;
  /** Default: 200. */
  readonly maxMutatingRequestsInFlight?: number;
  /** Default: 60 s. */
  readonly requestTimeoutMs?: number;
  /** Number of events that the watch cache keeps per kind. Default: 8,192. */
  readonly windowCapacity?: number;
  /** Maximum memory that these events retain, per kind. Default: 16 MiB. */
  readonly windowMaxBytes?: number;
  /** Number of events that may queue for one watcher before it is terminated. Default: 4,096. */
  readonly watcherCapacity?: number;
  /** The served kinds; the server follows changes to them. Default: the built-in kinds. */
  readonly kinds?: LiveKinds;
  /** The directory with the dashboard's static files. Default: no dashboard. */
  readonly dashboardDirectory?: string;
  /** Makes the findings for `/flotilla/status` and `/metrics/findings`. Default: these paths are not served. */
  readonly checkCluster?: ((signal: AbortSignal) => Promise<readonly Finding[]>) | undefined;
  /** An image store whose blobs are served below `/flotilla/images/`. Default: none. */
  readonly sharedImagesDirectory?: string | undefined;
  /** Aborts a start that is waiting for the store. */
  readonly signal?: AbortSignal;
  readonly clock?: Clock;
  readonly randomness?: Randomness;
  readonly logger?: Logger;
}
