/** Tests that answers are read after their entries, in slices, from pinned views, and at the cost of what is sent. */
import fc from 'fast-check';
import t from 'tap';
import { type Outcome, type Reading, type Store, createStore, hashState } from '@flotilla/mvcc';
import { etcdserverpb } from '@flotilla/wire';
import type { StateMachine } from '../../dist/state-machine.js';
import { all, b, compact, get, put, text } from '../support/kv-harness.ts';
import { Model } from '../support/model.ts';
import { type Operation, operation } from '../support/operations.ts';
import { createMachine } from '../support/persistence-harness.ts';
import {
  asClientSees,
  checkOperation,
  encodeOperation,
  entryData,
  execute,
  nextEntry,
  readWhole,
} from '../support/server.ts';
import { createTestClock } from '../support/test-clock.ts';

const { SortOrder, SortTarget } = etcdserverpb.RangeRequest;
const keyspaceOf = (store: Store) => (store as StateMachine).keyspace;
const numbered = (i: number): string => `k${String(i).padStart(6, '0')}`;

function filled(count: number, valueOf: (i: number) => string = () => 'v', store = createStore()): Store {
  for (let i = 0; i < count; i++)
    execute(store, { type: 'put', request: { key: b(numbered(i)), value: b(valueOf(i)) } });
  return store;
}

/** Returns a function that returns how often a method of the key table was called since it was last asked. */
function countCalls(store: Store, name: 'newestBytes' | 'isLive'): () => number {
  const { table } = keyspaceOf(store);
  const original = table[name].bind(table);
  let calls = 0;
  Object.assign(table, { [name]: (id: number) => (calls++, original(id)) });
  return () => {
    const counted = calls;
    calls = 0;
    return counted;
  };
}

/** Starts an operation, and returns its unread answer if it has one. */
function open(store: Store, asked: Operation): Outcome<Reading> | undefined {
  const data = encodeOperation(asked);
  if (!data)
    return asked.type === 'range' ? store.readRange(asked.request) : store.readOnlyTxn(asked.request as object);
  const { outcome } = store.apply([nextEntry(store, data)], () => true)[0] ?? {};
  return outcome?.ok === true && outcome.reading ? { ...outcome, response: outcome.reading } : undefined;
}

t.test(
  'an answer shows the state at its place in the history, whatever is written and compacted while it is read',
  (t) => {
    let interleaved = 0;
    const operations = fc.array(operation, { minLength: 1, maxLength: 30 });
    const property = fc.property(operations, operations, (first, meanwhile) => {
      const [store, model] = [createStore(), new Model()];
      let step = 0;
      const between = (): void => {
        const other = meanwhile[step++ % meanwhile.length]?.(store.revision);
        const compaction: Operation = { type: 'compact', request: { revision: store.revision } };
        for (const each of step < 40 && other && !checkOperation(other) ? [other, compaction] : []) {
          model.execute(each);
          execute(store, each);
        }
      };
      for (const operationAt of first) {
        const asked = operationAt(store.revision);
        if (checkOperation(asked)) continue;
        const expected = asClientSees(asked, model.execute(asked));
        const opened = open(store, asked);
        if (!opened) continue;
        const before = step;
        const found = asClientSees(asked, readWhole(asked.type, opened, { between }));
        if (step > before) interleaved++;
        if (JSON.stringify(found) !== JSON.stringify(expected)) return false;
      }
      return keyspaceOf(store).pins.size === 0;
    });
    t.doesNotThrow(() => fc.assert(property, { numRuns: 1000 }));
    t.ok(interleaved > 1000, `${interleaved} answers were interleaved with writes`);
    t.end();
  },
);

t.test('applying a txn reads no version for its answer, and only a member with the caller pins anything', (t) => {
  const [follower, leader] = [filled(200), filled(200)];
  const success = [
    ...Array.from({ length: 100 }, () => get('\0', all)),
    put(numbered(0), 'new', { prev_kv: true }),
    { request_delete_range: { key: b(numbered(1)), range_end: b('l'), prev_kv: true } },
  ];
  const data = entryData('txn', { success });
  for (const store of [follower, leader]) {
    const reads = countCalls(store, 'newestBytes');
    store.apply([nextEntry(store, data)], () => store === leader);
    t.equal(reads(), 0);
    t.equal(keyspaceOf(store).pins.size, store === leader ? 1 : 0);
  }
  t.equal(hashState(follower), hashState(leader));
  t.end();
});

t.test('an oversized answer is measured only up to the limit, and without reading a value', (t) => {
  const store = filled(1000, () => 'x'.repeat(1000));
  const reads = countCalls(store, 'newestBytes');
  const opened = store.readOnlyTxn({ success: Array.from({ length: 100 }, () => get('\0', all)) });
  const measuring = opened.ok ? opened.response.measure(() => b(''), 2_000_000).next() : undefined;
  const length = measuring?.done === true && measuring.value.ok ? measuring.value.response : 0;
  t.ok(length > 2_000_000 && length < 2_002_000, `${length} bytes`);
  t.equal(reads(), 0);
  t.end();
});

t.test('sorted and filtered ranges match a plain sort, and read only the values that they return', (t) => {
  const count = 3200;
  const store = filled(count, (i) => `same start ${(i * 7919) % 1013}`);
  for (let i = 0; i < count; i += 3)
    execute(store, { type: 'put', request: { key: b(numbered((i * 31) % count)), ignore_value: true } });
  const whole = store.range(all);
  const kvs = (whole.ok && whole.response.kvs) || [];
  const ranks = {
    KEY: (kv: (typeof kvs)[number]) => text(kv.key),
    VERSION: (kv: (typeof kvs)[number]) => Number(kv.version),
    MOD: (kv: (typeof kvs)[number]) => Number(kv.mod_revision),
    VALUE: (kv: (typeof kvs)[number]) => text(kv.value),
  };
  const reads = countCalls(store, 'newestBytes');
  for (const [target, rank] of Object.entries(ranks)) {
    for (const sort_order of [SortOrder.ASCEND, SortOrder.DESCEND]) {
      const sign = sort_order === SortOrder.ASCEND ? 1 : -1;
      const sorted = kvs
        .filter((kv) => Number(kv.create_revision) >= 100)
        .sort((x, y) => (rank(x) < rank(y) ? -sign : rank(x) > rank(y) ? sign : 0));
      for (const limit of [1, 7, 1500, 0]) {
        const sort_target = SortTarget[target as keyof typeof ranks];
        const found = readWhole(
          'range',
          store.readRange({ ...all, sort_target, sort_order, limit, min_create_revision: 100 }),
          { work: 500 },
        );
        const keys = ((found.ok && found.response.kvs) || []).map(({ key }) => text(key));
        t.equal(
          keys.join(),
          sorted
            .slice(0, limit || Infinity)
            .map(({ key }) => text(key))
            .join(),
          `${target} ${sort_order} ${limit}`,
        );
        const read = reads();
        if (target !== 'VALUE') t.equal(read, keys.length);
      }
    }
  }
  t.end();
});

t.test('every kind of large read takes as many slices as it has work', (t) => {
  const store = filled(20_000);
  execute(store, { type: 'put', request: { key: b('later') } });
  const compare = [{ ...all, result: etcdserverpb.Compare.CompareResult.GREATER }];
  const reads = {
    'a count at an old revision': () => store.readRange({ ...all, count_only: true, revision: store.revision - 1 }),
    'a filter that nothing passes': () => store.readRange({ ...all, min_mod_revision: store.revision + 1 }),
    'a sort with a limit': () =>
      store.readRange({ ...all, sort_target: SortTarget.MOD, sort_order: SortOrder.DESCEND, limit: 1 }),
    'a compare': () => store.readOnlyTxn({ compare }),
  };
  for (const [name, start] of Object.entries(reads)) {
    let slices = 0;
    t.ok(readWhole(name === 'a compare' ? 'txn' : 'range', start(), { work: 1000, between: () => slices++ }).ok);
    t.ok(slices >= 19, `${name}: ${slices} slices`);
  }
  t.end();
});

t.test('a reader holds a compaction back until it has finished, or for a minute', async (t) => {
  const clock = createTestClock();
  const { store, state } = await createMachine().open({ clock });
  t.teardown(() => state.close());
  const compactAll = async (): Promise<void> => {
    filled(200, () => 'newer', store);
    compact(store, store.revision);
    state.logSyncedTo(store.appliedIndex);
    await state.flush();
  };
  filled(200, () => 'old', store);
  const opened = store.readRange(all);
  await compactAll();
  let isCompacted = false;
  const compacted = state.compacted(store.compactRevision).then(() => (isCompacted = true));
  clock.advance(59_000);
  await state.flush();
  t.notOk(isCompacted);
  const found = readWhole('range', opened);
  t.same(new Set(((found.ok && found.response.kvs) || []).map(({ value }) => text(value))), new Set(['old']));
  await settled(clock, compacted);

  const stalled = store.readRange(all);
  await compactAll();
  clock.advance(60_000);
  t.ok(stalled.ok && stalled.response.pin.isRevoked);
  await settled(clock, state.compacted(store.compactRevision));
  t.equal(store.counts.compacted, 400);
});

t.test('deleting a range again does not visit its deleted keys', (t) => {
  const store = filled(20_000);
  execute(store, { type: 'deleteRange', request: all });
  const visits = countCalls(store, 'isLive');
  execute(store, {
    type: 'txn',
    request: { compare: [all], success: Array.from({ length: 100 }, () => ({ request_delete_range: all })) },
  });
  t.equal(visits(), 0);
  t.end();
});

/** Advances the clock in small steps until a promise has resolved. */
async function settled(clock: ReturnType<typeof createTestClock>, promise: Promise<unknown>): Promise<void> {
  let isSettled = false;
  void promise.then(() => (isSettled = true));
  while (!isSettled) {
    clock.advance(10);
    await new Promise(setImmediate);
  }
}
