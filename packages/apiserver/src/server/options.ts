/** The settings with which the API server starts. `options.ts` makes these settings from flags. */
import type { LiveKinds } from '@flotilla/api';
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
  readonly etcdTls?: ChannelTls | undefined;
  /** Which resources are sealed in the store. Default: none. */
  readonly encryption?: EncryptionRules | undefined;
  /** The policy and the file of the audit log. Default: no audit log. */
  readonly audit?: { readonly policy: AuditPolicy; readonly log: AuditLogOptions } | undefined;
  /** The time between two compactions of the store. 0: this server never compacts it. Default: 5 minutes. */
  readonly compactionIntervalMs?: number;
  /** Default: 127.0.0.1. */
  readonly bindAddress?: string;
  /** 0: any free one. */
  readonly securePort: number;
  readonly tlsCert: string;
  readonly tlsKey: string;
  readonly kubeletTls?: KubeletTls;
  /** The certificate with which this server calls aggregated servers, as a front proxy. */
  readonly proxyCertificate?: ProxyCertificate;
  /** Connects to what is in the cluster's network. Default: directly. */
  readonly dialCluster?: ClusterDial;
  /** CIDR; without one, services get no cluster addresses. */
  readonly serviceClusterIpRange?: string | undefined;
  /** Default: 30000-32767. */
  readonly serviceNodePortRange?: string;
  /** The address at which pods reach this server. Without it there is no service `kubernetes`. */
  readonly advertised?: AdvertisedAddress;
  /** Default: the default plugins of Kubernetes, and `NodeRestriction`. */
  readonly admissionPlugins?: PluginChoice;
  readonly pluginSettings?: PluginSettings;
  /** How long a pod without its own tolerations stays on a node that is not ready or unreachable. Default: 300 s each. */
  readonly tolerations?: TolerationDefaults;
  /** The sum of this and the next setting is the number of seats of all priority levels. Default: 400. */
  readonly maxRequestsInFlight?: number;
  /** Default: 200. */
  readonly maxMutatingRequestsInFlight?: number;
  /** Default: 60,000. */
  readonly requestTimeoutMs?: number;
  /** Events kept a kind for watches that start in the past. Default: 8,192. */
  readonly windowCapacity?: number;
  /** The most bytes that these events may keep from being freed, for each kind. Default: 16 MiB. */
  readonly windowMaxBytes?: number;
  /** Events that may wait for one watcher before it is ended. Default: 4,096. */
  readonly watcherCapacity?: number;
  /** The kinds that are served; the server follows their changes. Default: the built-in kinds. */
  readonly kinds?: LiveKinds;
  /** The directory with the built files of the dashboard. Default: there is no dashboard. */
  readonly dashboardDirectory?: string;
  /** Gives up a start that waits for the store. */
  readonly signal?: AbortSignal;
  readonly clock?: Clock;
  readonly randomness?: Randomness;
  readonly logger?: Logger;
}
