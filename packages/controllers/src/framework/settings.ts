import type { KeyPair } from '@flotilla/base/certificate-signing';
import type { CloudProvider } from '../cloud/provider.ts';

/** A range of addresses from which each node gets a part for its pods. */
export interface ClusterCidr {
  readonly cidr: string;
  /** The prefix length of one node's range. */
  readonly nodePrefixLength: number;
}

/** The place of the volumes of a cluster on one machine. */
export interface LocalVolumes {
  /** An absolute path. */
  readonly directory: string;
  /** Removes a directory in it, with files of whatever users containers have. Succeeds when there is none. */
  remove(path: string): Promise<void>;
}

/** The settings of the controllers that an operator may change. */
export interface ControllerSettings {
  /** How long a node may miss its heartbeats before it counts as unreachable. */
  readonly nodeMonitorGraceSeconds: number;
  /** How long pods stay on a node with a NoExecute taint for which they have no toleration. */
  readonly podEvictionSeconds: number;
  /** Finished pods beyond this number are removed, oldest first. */
  readonly terminatedPodThreshold: number;
  /** Undefined: another program looks after machines, routes and load balancers. */
  readonly cloud: CloudProvider | undefined;
  /**
   * The ranges of all pods' addresses, one for each family at most; empty: another program gives nodes their ranges.
   */
  readonly clusterCidrs: readonly ClusterCidr[];
  /** Undefined: another program provides volumes. */
  readonly localVolumes: LocalVolumes | undefined;
  /** The authority by which pods verify the API server, PEM; undefined: namespaces get no ConfigMap with it. */
  readonly rootCa: string | undefined;
  /** The key that signs tokens in Secrets, PEM; undefined: there are no such tokens. */
  readonly serviceAccountKey: string | undefined;
  /** Signs the certificates that are asked for and approved; undefined: there are none. */
  readonly certificateAuthority: KeyPair | undefined;
  /** The longest life of such a certificate. */
  readonly certificateLifeMs: number;
}
