/** Tests the hash of the stored state, which must not depend on how far a member has got with a compaction. */
import t from 'tap';
import { type OpenedState, createMemoryDatabases, createMemoryStateDirectory, openState } from '@flotilla/mvcc';
import { applyAll, applyAndFlush, optionsFor, put } from '../support/persistence-harness.ts';
import { entryData } from '../support/server.ts';
import { createTestClock } from '../support/test-clock.ts';

/** Opens a state whose compaction slices run only when the test triggers them. */
async function openPausable(): Promise<{ opened: OpenedState; slices: (() => void)[]; run: () => void }> {
  const databases = createMemoryDatabases();
  const slices: (() => void)[] = [];
  const opened = await openState(
    optionsFor('/state', {
      openDatabase: databases.open,
      openDirectory: () => createMemoryStateDirectory('/state', databases),
      clock: createTestClock(),
      defer: (slice) => void slices.push(slice),
    }),
  );
  const run = (): void => {
    for (let slice = slices.shift(); slice; slice = slices.shift()) slice();
  };
  return { opened, slices, run };
}

async function hashOf({ store, state }: OpenedState, upTo = store.revision): Promise<number> {
  const outcome = await state.hash({ upTo });
  if (!outcome.ok) throw new Error(outcome.error.code);
  return outcome.response.revisions;
}

const entries = Array.from({ length: 6000 }, (_, i) => put(`k${i % 500}`, `v${i}`));
const deletes = Array.from({ length: 20 }, (_, i) => entryData('deleteRange', { key: Buffer.from(`k${i}`) }));
const compact = (revision: number): Uint8Array => entryData('compact', { revision });

t.test('the stored hash is the same before, during and after the removal of compacted versions', async (t) => {
  const [paused, done] = [await openPausable(), await openPausable()];
  for (const { opened } of [paused, done]) {
    await applyAndFlush(opened, [...entries, ...deletes]);
    await applyAndFlush(opened, [compact(5000)]);
  }
  t.equal(paused.slices.length, 1, 'what is compacted waits to be dropped');
  const before = await hashOf(paused.opened);
  paused.slices.shift()?.();
  t.equal(paused.slices.length, 1, 'a part of it is dropped, the rest waits');
  await paused.opened.state.flush();
  done.run();
  await done.opened.state.flush();
  t.ok(done.opened.state.sizeInUseBytes < paused.opened.state.sizeInUseBytes);
  t.equal(await hashOf(paused.opened), before);
  t.equal(await hashOf(done.opened), before);
  for (const revision of [5000, 5001, 5900, 6010]) {
    t.equal(await hashOf(paused.opened, revision), await hashOf(done.opened, revision), `up to ${revision}`);
  }
  paused.run();
  t.equal(await hashOf(paused.opened), before);
  for (const { opened, run } of [paused, done]) {
    run();
    await opened.state.close();
  }
});

t.test(
  'the stored hash up to a revision is unaffected by later writes, and differs for a different history',
  async (t) => {
    const [one, other] = [await openPausable(), await openPausable()];
    await applyAndFlush(one.opened, entries.slice(0, 100));
    await applyAndFlush(other.opened, [...entries.slice(0, 99), put('k99', 'x')]);
    const hash = await hashOf(one.opened);
    t.not(await hashOf(other.opened), hash);
    t.equal(await hashOf(other.opened, 100), await hashOf(one.opened, 100));
    await applyAndFlush(one.opened, entries.slice(100, 200));
    t.equal(await hashOf(one.opened, 101), hash);
    for (const { opened } of [one, other]) await opened.state.close();
  },
);

t.test(
  'with isCompacted set, StateFiles.hash returns the same hash for a revision before, during and after a compaction at that revision',
  async (t) => {
    const { opened, slices, run } = await openPausable();
    // The change at revision 6010 is a tombstone. A compaction at 6010 keeps that tombstone and removes the earlier ones.
    await applyAndFlush(opened, [...entries, ...deletes]);
    const hashAt = async (upTo: number): Promise<number> => {
      const outcome = await opened.state.hash({ upTo, isCompacted: true });
      if (!outcome.ok) throw new Error(outcome.error.code);
      return outcome.response.revisions;
    };
    const revisions = [3000, 5900, 6010, 6021];
    const before = await Promise.all(revisions.map(hashAt));
    t.equal(new Set(before).size, revisions.length);
    for (const [i, revision] of revisions.entries()) {
      await applyAndFlush(opened, [compact(revision)]);
      t.strictSame(await Promise.all(revisions.slice(i).map(hashAt)), before.slice(i), `compacted at ${revision}`);
      slices.shift()?.();
      t.equal(await hashAt(revision), before[i], 'a part of it is dropped');
      run();
      await opened.state.flush();
      t.strictSame(await Promise.all(revisions.slice(i).map(hashAt)), before.slice(i), 'all of it is dropped');
    }
    await opened.state.close();
  },
);

t.test('StateFiles.hash waits until the applied changes have been written to disk', async (t) => {
  const { opened } = await openPausable();
  applyAll(opened.store, entries.slice(0, 10));
  let hashed = false;
  const hash = hashOf(opened).then(() => {
    hashed = true;
  });
  await new Promise((resolve) => setImmediate(resolve));
  t.notOk(hashed, 'the log of the member has not synced it');
  opened.state.logSyncedTo(opened.store.appliedIndex);
  await opened.state.flush();
  await hash;
  t.ok(hashed);
  await opened.state.close();
});

t.test('a NOSPACE alarm is stored in the state and makes puts fail until it is disarmed', async (t) => {
  const { opened } = await openPausable();
  const alarm = (action: number) => entryData('alarm', { action, memberID: 9, alarm: 1 });
  await applyAndFlush(opened, [alarm(1), put('a'), entryData('deleteRange', { key: Buffer.from('a') })]);
  t.equal(opened.store.revision, 1, 'nothing was written');
  t.strictSame(opened.store.alarms.list(), [{ memberId: 9n, type: 1 }]);
  await applyAndFlush(opened, [alarm(2), put('a')]);
  t.equal(opened.store.revision, 2);
  t.strictSame(opened.store.alarms.list(), []);
  await opened.state.close();
});

t.test('StateFiles.hash waits for an applied compaction to be written, without blocking the event loop', async (t) => {
  const { opened } = await openPausable();
  await applyAndFlush(opened, entries.slice(0, 100));
  applyAll(opened.store, [compact(50)]);
  let hashed = false;
  const hash = hashOf(opened).then(() => {
    hashed = true;
  });
  for (let turn = 0; turn < 5; turn++) await new Promise((resolve) => setImmediate(resolve));
  t.notOk(hashed, 'the log of the member has not synced it');
  opened.state.logSyncedTo(opened.store.appliedIndex);
  await opened.state.flush();
  await hash;
  t.ok(hashed);
  await opened.state.close();
});
