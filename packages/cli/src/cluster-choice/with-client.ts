/**
 * Provides `withClient`, which opens an API client from a kubeconfig, runs a command with it, and then closes the
 * client.
 */
import { type ApiClient, type KubeconfigOptions, createRestClient, loadKubeconfig } from '@flotilla/api-client';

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
