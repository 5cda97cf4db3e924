/** Lets a starting test cluster wait until pods can be created in the namespace `default`. */
import { serviceAccounts } from '@flotilla/api';
import { type ApiClient, createInformer } from '@flotilla/api-client';
import { createTaskGroup } from '@flotilla/base';

/**
 * Waits until the ServiceAccount `default` exists in the namespace `default`. Until then, a pod that names no
 * ServiceAccount is rejected.
 */
export async function untilAccountExists(client: ApiClient): Promise<void> {
  const tasks = createTaskGroup();
  const accounts = createInformer(client, serviceAccounts, { namespace: 'default' });
  const found = new Promise<void>((resolve) => {
    accounts.onChange({ added: ({ metadata }) => void (metadata.name === 'default' && resolve()) });
  });
  accounts.start(tasks);
  await Promise.race([found, tasks.stopped]);
  await tasks.close();
}
