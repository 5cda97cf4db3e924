/** Tests that a server moves from its own store member only to an etcd that has all of its data. */
import { existsSync, renameSync, rmSync } from 'node:fs';
import { dirname } from 'node:path';
import { processIdentity, writeRunning } from '@flotilla/cluster';
import { openStoreClient } from '@flotilla/cluster/observe';
import { describeFailure } from '@flotilla/base/test/support/bench';
import { startStore } from '@flotilla/store-server/embedded';
import t from 'tap';
import { readDatastore } from '../../dist/datastore.js';
import { moveToDatastore } from '../../dist/set-up/datastore-move.js';
import { createContext, serverRecord } from '../support/bench.ts';

t.test('moveToDatastore requires a stopped server, and an etcd with its Node and its last revision', async (t) => {
  const context = createContext(t);
  const [{ state }, node] = [context, { key: '/registry/minions/one' }];
  const dataDir = dirname(state.store('one'));
  const [own, external] = [await startStore({ dataDir }), await startStore()];
  const datastore = { type: 'external', endpoints: external.endpoints, tls: undefined } as const;
  const [old, etcd] = [openStoreClient({ endpoints: own.endpoints, tls: undefined }), openStoreClient(datastore)];
  t.teardown(async () => {
    etcd.close();
    await external.close();
  });
  for (const value of ['first', 'second']) await old.kv.put({ ...node, value });
  old.close();
  await own.close();
  renameSync(`${dataDir}/${own.members[0]?.name}`, state.store('one'));
  const move = (changes = {}) => describeFailure(moveToDatastore({ ...datastore, ...changes }, serverRecord, context));

  writeRunning(state.running, { pid: process.pid, identity: processIdentity(process.pid), processes: [] } as never);
  t.match(await move(), /^PREFLIGHT_FAILED: this server is running on its own store: .*migrate.md#moving-/);
  rmSync(state.running);
  t.match(await move({ tls: { authority: `${state.root}/absent` } }), /--datastore-endpoint \S+ can't be used: ENOENT/);
  t.match(await move(), 'holds no cluster with the node one');
  await etcd.kv.put(node);
  t.match(await move(), 'is at revision 2, but this server has revision 3');
  t.equal(readDatastore(state), undefined);
  await etcd.kv.put(node);
  t.strictSame([await move(), readDatastore(state), existsSync(state.store('one'))], ['no failure', datastore, true]);
  t.strictSame(context.said(), [
    `this server now uses etcd; the data of its store member stays in ${state.store('one')}`,
  ]);
});
