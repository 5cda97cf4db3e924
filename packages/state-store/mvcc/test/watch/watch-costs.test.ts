/** Tests that the work and the memory of watches are bounded. */
import { setImmediate } from 'node:timers/promises';
import fc from 'fast-check';
import t from 'tap';
import { type Store, createStore } from '@flotilla/mvcc';
import { type Paced, etcdserverpb } from '@flotilla/wire';
import { IntervalTree } from '../../dist/requests/interval-tree.js';
import { toKeyInterval } from '../../dist/requests/interval.js';
import { WatcherIndex } from '../../dist/watch/watcher-index.js';
import { all, b, text } from '../support/kv-harness.ts';
import { execute } from '../support/server.ts';
import { type TestStream, createOpenSink, createTestHub } from '../support/watching.ts';

const header = () => ({ clusterId: 11n, memberId: 12n, raftTerm: 3 });
const numbered = (i: number): string => `k${String(i).padStart(6, '0')}`;
const put = (store: Store, key: string, value = '') =>
  execute(store, { type: 'put', request: { key: b(key), value: b(value) } });

t.test('an interval tree finds exactly the intervals that contain a key', (t) => {
  const key = fc.string({ unit: fc.constantFrom('a', 'b', '\xff'), maxLength: 3 });
  const property = fc.property(fc.array(fc.tuple(key, key), { size: 'large' }), fc.array(key), (toggled, keys) => {
    const tree = new IntervalTree<string>();
    const model = new Map<string, readonly [string, string]>();
    for (const [start, end] of toggled) {
      const name = `${start}-${end}`;
      if (model.delete(name)) tree.delete({ start, end });
      else tree.add({ start, end }, (model.set(name, [start, end]), name));
    }
    return keys.every((each) => {
      const expected = [...model].filter(([, [start, end]]) => start <= each && each < end).map(([name]) => name);
      return tree.find(each).sort().join() === expected.sort().join() && tree.covers(each) === expected.length > 0;
    });
  });
  t.doesNotThrow(() => fc.assert(property, { numRuns: 1000 }));
  t.end();
});

t.test('finding the intervals of a key takes a number of comparisons that is logarithmic in all intervals', (t) => {
  const tree = new IntervalTree<number>();
  for (let i = 0; i < 30_000; i++) tree.add({ start: `${numbered(i)}/`, end: `${numbered(i)}0` }, i);
  let comparisons = 0;
  for (let i = 0; i < 30_000; i += 300) {
    // Each comparison converts this key to a string.
    const key = { toString: () => (comparisons++, `${numbered(i)}/key`) } as string;
    t.same(tree.find(key), [i]);
  }
  t.ok(comparisons < 100 * 100, `${comparisons / 100} comparisons for each key`);
  t.end();
});

t.test('a change for very many watchers is sent in slices, and progress is not reported before it', async (t) => {
  const store = createStore();
  const { hub, runSlice } = createTestHub(store);
  for (let i = 0; i < 1000; i++) put(store, numbered(i));
  const sink = createOpenSink();
  const stream = hub.openStream({ header, maxFragmentBytes: Infinity, sink });
  for (let i = 0; i < 500; i++) stream.receive({ create_request: { key: b('k'), range_end: b(`l${i}`) } });
  sink.responses.length = 0;
  execute(store, { type: 'deleteRange', request: all });
  stream.receive({ progress_request: {} });
  t.equal(sink.responses.length, 0);
  let slices = 0;
  while (runSlice()) slices++;
  t.ok(slices >= 3, `${slices} slices`);
  t.same(new Set(sink.responses.map(({ events }) => events.length)), new Set([1000]));
  t.equal(sink.responses.length, 500);
});

t.test('an event visits no watcher that filters it out', async (t) => {
  const index = new WatcherIndex();
  for (let i = 0; i < 300; i++) {
    const interval = toKeyInterval(b('k'), b(`l${i}`));
    index.add({ options: { interval, wantsPuts: i < 10, wantsDeletes: i < 3 || i >= 200 } } as never);
  }
  const visited = [false, true].map((isTombstone) => index.match({ key: b('k1'), isTombstone }).length);
  t.strictSame(visited, [10, 103]);
});

t.test('a progress request visits no watcher that is up to date', async (t) => {
  const sink = createOpenSink();
  const stream = createTestHub(createStore()).hub.openStream({ header, maxFragmentBytes: Infinity, sink });
  for (let i = 0; i < 100; i++) stream.receive({ create_request: { key: b(numbered(i)) } });
  let visits = 0;
  for (const watcher of (stream as unknown as { watchers: Map<number, object> }).watchers.values())
    Object.defineProperty(watcher, 'isSynced', { get: () => ++visits > 0 });
  stream.receive({ progress_request: {} });
  t.strictSame([visits, sink.responses.length], [0, 101]);
});

t.test('a revision that is too large for memory is read at the pace of the client, as one response', async (t) => {
  const store = createStore();
  const { hub } = createTestHub(store, { maxGatheredBytes: 100_000, sliceWork: Infinity });
  for (let i = 0; i < 2000; i++) put(store, numbered(i), 'x'.repeat(2000));
  const pieces: Uint8Array[] = [];
  let read = (): void => undefined;
  const slow = {
    write: (piece: Uint8Array) => pieces.push(piece) < 0,
    drained: () => new Promise<void>((resolve) => (read = resolve)),
  };
  let isSent = false;
  const sink = createOpenSink();
  const writePaced = async (response: Paced): Promise<void> => {
    await response.send(slow);
    isSent = true;
  };
  hub
    .openStream({ header, maxFragmentBytes: Infinity, sink: { ...sink, writePaced } })
    .receive({ create_request: { ...all, prev_kv: true } });
  execute(store, { type: 'deleteRange', request: all });
  execute(store, { type: 'compact', request: { revision: store.revision } });
  for (let i = 0; i < 50; i++) await setImmediate();
  t.equal(pieces.length, 1, 'one piece waits for the client');
  while (!isSent) {
    read();
    await setImmediate();
  }
  const { events } = etcdserverpb.WatchResponse.decode(Buffer.concat(pieces));
  t.equal(events.filter(({ prev_kv }) => prev_kv?.value?.length === 2000).length, 2000);
});

t.test('the history is not read on for watchers whose streams are full', async (t) => {
  const store = createStore();
  for (let i = 0; i < 30; i++) put(store, numbered(i), 'x'.repeat(1_000_000));
  const { open, runSlice } = createTestHub(store, { maxQueuedBytes: 1 });
  const { history } = (store as unknown as { keyspace: { history: { records(index: number): Uint8Array } } }).keyspace;
  const reads = t.capture(history, 'records', history.records);
  open().create({ ...all, start_revision: 1 });
  while (runSlice());
  t.ok(reads.calls.length < 15, `${reads.calls.length} pages were read`);
});

t.test('stalled streams together hold no more than the budget, and lose no event', async (t) => {
  const store = createStore();
  const budgetBytes = 400_000;
  const { hub, clock, budget, open, runSlice } = createTestHub(store, { budgetBytes });
  const streams: TestStream[] = Array.from({ length: 20 }, () => open());
  for (const [i, stream] of streams.entries()) stream.create({ key: b(`${i}/`), range_end: b(`${i}0`) });
  let peakBytes = 0;
  for (let i = 0; i < 1000; i++) {
    put(store, `${i % 20}/${numbered(i)}`, 'x'.repeat(2000));
    peakBytes = Math.max(peakBytes, budget.heldBytes);
  }
  t.ok(peakBytes > budgetBytes / 4 && peakBytes <= budgetBytes, `${peakBytes} bytes at the peak`);
  const queued = hub.pendingEvents;
  clock.advance(1000);
  t.ok(hub.pendingEvents < queued && !budget.isTight, 'the budget has taken memory back');
  for (const [i, stream] of streams.entries()) {
    const keys: string[] = [];
    do for (const { events } of await stream.all()) keys.push(...events.map(({ kv }) => text(kv?.key)));
    while (runSlice());
    t.same(
      keys,
      Array.from({ length: 50 }, (_, j) => `${i}/${numbered(i + 20 * j)}`),
    );
  }
  t.equal(budget.heldBytes, 0);
});
