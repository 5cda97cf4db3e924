/** Tests `untilNamespaceChanges`, which envtest's API server awaits before it starts its namespace controller. */
import { startStore } from '@flotilla/store-server/embedded';
import { untilNamespaceChanges } from '@flotilla/sdk/envtest';
import { createEtcdClient } from '@flotilla/store-client';
import t from 'tap';

t.test(
  'untilNamespaceChanges resolves when an existing Namespace is modified, but not when one is created',
  async (t) => {
    const store = await startStore({});
    const client = createEtcdClient({ endpoints: store.endpoints });
    t.teardown(async () => {
      client.close();
      await store.close();
    });
    const write = (key: string): Promise<unknown> => client.kv.put({ key: `/registry/${key}`, value: 'anything' });
    const never = new AbortController().signal;
    await write('namespaces/old');

    const stopping = new AbortController();
    const inVain = t.rejects(untilNamespaceChanges(client, stopping.signal), /abort|cancel/i);
    const waiting = untilNamespaceChanges(client, never);
    for (const key of ['namespaces/new', 'pods/new/one', 'pods/new/one']) await write(key);
    stopping.abort();
    await inVain;

    await write('namespaces/new');
    await t.resolves(waiting);
    await t.resolves(untilNamespaceChanges(client, never), 'a change before the wait counts too');
  },
);
