import type { KeyPair } from '@flotilla/base/certificate-signing';
import type { CloudProvider } from '../cloud/provider.ts';

/** A cluster CIDR, from which each node gets a pod CIDR. */
export interface ClusterCidr {
  readonly cidr: string;
  /** The prefix length of a node's pod CIDR. */
  readonly nodePrefixLength: number;
}

/** The volume directory of a single-machine cluster. */
export interface LocalVolumes {
  /** An absolute path. */
  readonly directory: string;
  /** Removes a volume's directory, whichever users own its files. A missing one is no error. */
  remove(path: string): Promise<void>;
}

/** Operator-configurable settings of the controllers. */
export interface ControllerSettings {
  /** How long a node may miss its heartbeats before it counts as unreachable. */
  readonly nodeMonitorGraceSeconds: number;
  /** How long pods stay on a node with a NoExecute taint for which they have no toleration. */
  readonly podEvictionSeconds: number;
  /** Terminated pods beyond this number are garbage-collected, oldest first. */
  readonly terminatedPodThreshold: number;
  /** Undefined if an external cloud controller manages nodes and load balancers. */
  readonly cloud: CloudProvider | undefined;
  /** At most one for each IP family. Empty if another component allocates pod CIDRs. */
  readonly clusterCidrs: readonly ClusterCidr[];
  /** `nodes`: each volume is a directory that the node of its pod keeps. Undefined if another provisioner provides volumes. */
  readonly localVolumes: LocalVolumes | 'nodes' | undefined;
  /** The CA with which pods verify the API server, as PEM. Undefined: `kube-root-ca.crt` is not published. */
  readonly rootCa: string | undefined;
  /** The key that signs the tokens in ServiceAccount token Secrets, as PEM. Undefined: no such tokens are issued. */
  readonly serviceAccountKey: string | undefined;
  /** Signs approved CertificateSigningRequests. Undefined: none are signed. */
  readonly certificateAuthority: KeyPair | undefined;
  /** Signs kubelets' serving certificates. Undefined: `certificateAuthority` does. */
  readonly kubeletServingAuthority: KeyPair | undefined;
  /** Maximum lifetime of a signed certificate. */
  readonly certificateLifeMs: number;
}
