/**
 * Reads and builds the ConfigMap `kube-public/cluster-info`, in kubeadm's format. It contains the cluster's CA and one
 * API server URL, and is signed with each worker token.
 */
import { X509Certificate } from 'node:crypto';
import type { ConfigMap } from '@flotilla/api';

export const clusterInfo = { namespace: 'kube-public', name: 'cluster-info' } as const;

/**
 * The ConfigMap that holds the `ClusterSettings` that a machine needs in order to join. Unlike `cluster-info`, it can
 * only be read with a credential.
 */
export const flotillaConfig = { namespace: 'kube-system', name: 'flotilla-config' };

export interface ClusterInfo {
  /** The URL of an API server, as `https://host:port`. */
  readonly server: string;
  /** The CA certificate, as PEM. */
  readonly authority: string;
}

/** Returns the value for the `kubeconfig` key of the `cluster-info` ConfigMap. */
export function clusterInfoKubeconfig({ server, authority }: ClusterInfo): string {
  return `apiVersion: v1
kind: Config
clusters:
- name: ""
  cluster:
    certificate-authority-data: ${Buffer.from(authority).toString('base64')}
    server: ${server}
`;
}

/**
 * Parses the API server URL and the CA from the `cluster-info` ConfigMap. Returns undefined if either is missing. If
 * the CA data is a bundle, only its first certificate is used.
 */
export function readClusterInfo({ data }: Pick<ConfigMap, 'data'>): ClusterInfo | undefined {
  const field = (name: string) => new RegExp(`^ +${name}: (\\S+)$`, 'm').exec(data?.['kubeconfig'] ?? '')?.[1];
  const [server, bundle] = [field('server'), field('certificate-authority-data')];
  if (server === undefined || bundle === undefined) return undefined;
  return { server, authority: `${new X509Certificate(Buffer.from(bundle, 'base64')).toString().trim()}\n` };
}

export function signatureIn({ data }: Pick<ConfigMap, 'data'>, tokenId: string): string | undefined {
  return data?.[`jws-kubeconfig-${tokenId}`];
}
