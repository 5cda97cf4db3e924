/** An API client for the duration of one command. */
import { type ApiClient, createApiClient, loadKubeconfig } from '@flotilla/api-client';

export async function withClient<T>(kubeconfig: string, use: (client: ApiClient) => Promise<T>): Promise<T> {
  const client = createApiClient({ ...(await loadKubeconfig(kubeconfig)), transport: 'rest' });
  try {
    return await use(client);
  } finally {
    client.close();
  }
}
