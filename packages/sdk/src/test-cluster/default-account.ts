/** Lets a starting test cluster wait until pods can be created in the namespace `default`. */
import { serviceAccounts } from '@flotilla/api';
import { type ApiClient, awaitCondition } from '@flotilla/api-client';

/**
 * Waits until the ServiceAccount `default` exists in the namespace `default`. Until then, a pod that names no
 * ServiceAccount is rejected.
 */
export async function untilAccountExists(client: ApiClient): Promise<void> {
  await awaitCondition(client, serviceAccounts, Boolean, { namespace: 'default', name: 'default' });
}
