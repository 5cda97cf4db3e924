/** Tests the first start of a server that is restored from a backup. */
import { existsSync } from 'node:fs';
import { configMaps, nodeIdentityPlace, nodes } from '@flotilla/api';
import { create } from '@flotilla/api-client/test/support/objects';
import { startStore } from '@flotilla/backup/test/support/store';
import { readMachineRecord } from '@flotilla/cluster';
import { createDirectory } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { startRestored } from '../../dist/set-up/restored-start.js';
import { saveSnapshot } from '../../dist/snapshots/snapshots.js';
import { addNode, serverRecord, signal } from '../support/bench.ts';
import { createMemoryMachine } from '../support/memory-machine.ts';

const directory = createDirectory(t);
await saveSnapshot(await startStore(t), `${directory}/snapshot.db`, signal);
const backup = { id: 'a', directory, takenAt: 'noon', settings: serverRecord.settings, tlsSans: [] };
/** A restored server only uses an API server whose generation is at least the current time in seconds. */
const laterGeneration = '99999999999.generation.flotilla.internal';

t.test("a restore deletes the Node of this machine's name only if its identity comes from the backup", async (t) => {
  for (const [identity, remaining] of [
    ['restored', []],
    ['newer', ['Node', 'ConfigMap']],
    ['absent', ['Node']],
  ] as const) {
    const { context, api } = await createMemoryMachine(t, serverRecord, [laterGeneration]);
    let { metadata } = await addNode(api, 'one');
    if (identity !== 'absent') ({ metadata } = await create(api, configMaps, { metadata: nodeIdentityPlace('one') }));
    const revision = Number(metadata.resourceVersion) - (identity === 'newer' ? 1 : 0);
    const service = { start: () => Promise.resolve() } as never;
    await startRestored({ ...backup, revision }, serverRecord, { ...context, service });
    const objects = [...(await api.resource(nodes).list()).items, ...(await api.resource(configMaps).list()).items];
    t.strictSame(
      objects.map(({ kind }) => kind),
      remaining,
      identity,
    );
  }
});

t.test('a restore creates the store first, and runs its own steps before and after the start', async (t) => {
  const { context, state } = await createMemoryMachine(t, serverRecord, [laterGeneration]);
  const step = (name: string) => () => Promise.resolve(context.report(name));
  const beforeStart = () => step(`has a store: ${existsSync(state.store('one'))}`)();
  await startRestored(
    { ...backup, revision: 1, datastoreRevision: 500 },
    serverRecord,
    { ...context, service: { start: step('start') } as never },
    { beforeStart, afterStart: step('after') },
  );
  t.strictSame(context.said(), ['restored revision 500 of noon', 'has a store: true', 'start', 'after']);
  t.equal(readMachineRecord(state)?.initialCluster, 'one=https://192.0.2.1:2380');
});
