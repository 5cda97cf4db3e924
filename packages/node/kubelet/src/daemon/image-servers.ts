/**
 * Reads the addresses of the servers from which a machine fetches shared images, and the TLS credentials for connecting
 * to them.
 */
import { loadKubeconfig } from '@flotilla/api-client';
import type { ImageServers } from '@flotilla/cri';
import { readApiServers } from '@flotilla/api-client/daemon';

export interface ImageServerFiles {
  /** Path of a kubeconfig that contains a client certificate. */
  readonly kubeconfig: string;
  readonly serversFile: string;
}

/**
 * Reads the server addresses and the TLS credentials. Call it for each image, because both files change while the
 * machine is running.
 */
export async function readImageServers({ kubeconfig, serversFile }: ImageServerFiles): Promise<ImageServers> {
  const { ca = '', cert = '', key = '' } = (await loadKubeconfig(kubeconfig)).tls ?? {};
  return { addresses: readApiServers(serversFile), tls: { ca: String(ca), cert: String(cert), key: String(key) } };
}
