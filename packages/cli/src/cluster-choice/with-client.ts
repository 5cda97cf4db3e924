/**
 * Opens an API client from a kubeconfig. `withClient` runs a command with it, and then closes it.
 */
import { type ApiClient, type KubeconfigOptions, createRestClient, loadKubeconfig } from '@flotilla/api-client';

/** Opens a client for a user's own objects. By default its calls have no timeout, as in kubectl. */
export async function openObjectClient(kubeconfig: string, limits = { timeoutMs: Infinity }): Promise<ApiClient> {
  return createRestClient({ ...(await loadKubeconfig(kubeconfig)), ...limits });
}

export async function withClient<T>(
  kubeconfig: string,
  use: (client: ApiClient, access: KubeconfigOptions) => Promise<T>,
): Promise<T> {
  const access = await loadKubeconfig(kubeconfig);
  const client = createRestClient({ ...access });
  try {
    return await use(client, access);
  } finally {
    client.close();
  }
}
