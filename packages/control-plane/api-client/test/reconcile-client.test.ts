import { once } from 'node:events';
import { configMaps } from '@flotilla/api';
import { clientOver, createMemoryServer } from '@flotilla/api-client';
import t from 'tap';
import { createReconcileClient } from '../dist/controller/reconcile-client.js';

t.test('a write in flight fails with the reason why its reconcile may no longer write', async (t) => {
  const writing = new AbortController();
  const hanging = clientOver(
    {
      ...createMemoryServer().client().transport,
      delete: () => once(writing.signal, 'abort').then(() => Promise.reject(new Error('the server cannot be reached'))),
    },
    { fieldManager: 'test', fence: undefined },
  );
  const client = createReconcileClient(hanging, {
    fieldManager: 'test',
    writes: [],
    writeSignal: () => writing.signal,
  });
  const deletion = client.resource(configMaps).delete({ namespace: 'default', name: 'a' });
  writing.abort(new Error('no longer the leader'));
  await t.rejects(deletion, /no longer the leader/);
});
