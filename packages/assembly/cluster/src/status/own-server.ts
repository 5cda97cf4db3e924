/** The client with which an API server checks its own cluster. */
import { createApiClient, loadKubeconfig } from '@flotilla/api-client';
import type { CheckContext } from './checks.ts';

/**
 * Connects with a kubeconfig's credential, but not to its server: that may be a load balancer or a virtual address, and be what is broken.
 * @param address `host:port` at which the API server listens
 */
export async function withOwnServer<T>(
  { kubeconfig, address }: { readonly kubeconfig: string; readonly address: string },
  use: (clients: Pick<CheckContext, 'api' | 'access'>) => Promise<T>,
): Promise<T> {
  const server = `https://${address.replace(/^0\.0\.0\.0:/, '127.0.0.1:')}`;
  const access = { ...(await loadKubeconfig(kubeconfig)), server };
  const api = createApiClient({ ...access, transport: 'rest' });
  return await use({ api, access }).finally(() => api.close());
}
