/** Opens the client with which an API server runs the health checks of its own cluster. */
import { createApiClient, loadKubeconfig } from '@flotilla/api-client';
import type { CheckContext } from '@flotilla/status';

/**
 * Calls `use` with a client that has the kubeconfig's credential but connects directly to `address`. The kubeconfig's
 * server is bypassed because it may be a load balancer or a virtual IP, which could be the broken part.
 * @param address the `host:port` on which the API server listens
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
