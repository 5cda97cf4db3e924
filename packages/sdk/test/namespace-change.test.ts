/** Tests `untilNamespaceChanges`, which envtest's API server awaits before it starts its namespace controller. */
import { startBrain } from '@flotilla/store-server/embedded';
import { untilNamespaceChanges } from '@flotilla/sdk/envtest';
import { createEtcdClient } from '@flotilla/store-client';
import t from 'tap';

t.test(
  'untilNamespaceChanges resolves when an existing Namespace is modified, but not when one is created',
  async (t) => {
    const brain = await startBrain({});
    const store = createEtcdClient({ endpoints: brain.endpoints });
    t.teardown(async () => {
      store.close();
      await brain.close();
    });
    const write = (key: string): Promise<unknown> => store.kv.put({ key: `/registry/${key}`, value: 'anything' });
    const never = new AbortController().signal;
    await write('namespaces/old');

    const stopping = new AbortController();
    const inVain = t.rejects(untilNamespaceChanges(store, stopping.signal), /abort|cancel/i);
    const waiting = untilNamespaceChanges(store, never);
    for (const key of ['namespaces/new', 'pods/new/one', 'pods/new/one']) await write(key);
    stopping.abort();
    await inVain;

    await write('namespaces/new');
    await t.resolves(waiting);
    await t.resolves(untilNamespaceChanges(store, never), 'a change before the wait counts too');
  },
);
