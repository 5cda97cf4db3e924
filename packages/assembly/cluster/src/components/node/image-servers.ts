/** The servers from which a machine fetches shared images. */
import { loadKubeconfig } from '@flotilla/api-client';
import type { ImageServers } from '@flotilla/cri';
import { readApiServers } from '../../state/api-servers.ts';

export interface ImageServerFiles {
  /** Has a client certificate. */
  readonly kubeconfig: string;
  readonly serversFile: string;
}

/** Both files change while the host runs, so they are read for each image. */
export async function readImageServers({ kubeconfig, serversFile }: ImageServerFiles): Promise<ImageServers> {
  const { ca = '', cert = '', key = '' } = (await loadKubeconfig(kubeconfig)).tls ?? {};
  return { addresses: readApiServers(serversFile), tls: { ca: String(ca), cert: String(cert), key: String(key) } };
}
