/** The ConfigMap `kube-public/cluster-info`, as kubeadm has it: the CA and one API server, signed with each worker token. */
import { X509Certificate } from 'node:crypto';
import type { ConfigMap } from '@flotilla/api';

export const clusterInfo = { namespace: 'kube-public', name: 'cluster-info' } as const;

/** The ConfigMap with the settings that a machine needs to join: `ClusterSettings`. Unlike `cluster-info`, it needs a credential. */
export const flotillaConfig = { namespace: 'kube-system', name: 'flotilla-config' };

export interface ClusterInfo {
  /** `https://host:port` */
  readonly server: string;
  /** The CA certificate, as PEM. */
  readonly authority: string;
}

/** The value of the key `kubeconfig`. */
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

/** Undefined if the ConfigMap names no server or no CA. Of a bundle, only the first certificate is taken. */
export function readClusterInfo({ data }: Pick<ConfigMap, 'data'>): ClusterInfo | undefined {
  const field = (name: string) => new RegExp(`^ +${name}: (\\S+)$`, 'm').exec(data?.['kubeconfig'] ?? '')?.[1];
  const [server, bundle] = [field('server'), field('certificate-authority-data')];
  if (server === undefined || bundle === undefined) return undefined;
  return { server, authority: `${new X509Certificate(Buffer.from(bundle, 'base64')).toString().trim()}\n` };
}

export function signatureIn({ data }: Pick<ConfigMap, 'data'>, tokenId: string): string | undefined {
  return data?.[`jws-kubeconfig-${tokenId}`];
}
