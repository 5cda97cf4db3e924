/**
 * A property test of watches. It uses random histories, and watchers that start at any revision, are read slowly and
 * race with compactions. Each watcher must receive every change exactly once, in order and in whole revisions, or be
 * canceled as compacted.
 */
import fc from 'fast-check';
import t from 'tap';
import { clampInteger } from '@flotilla/wire';
import { createStore } from '@flotilla/mvcc';
import type { StateMachine } from '../../dist/state-machine.js';
import { Model, type ModelChange } from '../support/model.ts';
import { type OperationAt, write } from '../support/operations.ts';
import { checkOperation, execute } from '../support/server.ts';
import { type TestStream, type WatchResponse, createTestHub } from '../support/watching.ts';

interface WatcherPlan {
  readonly stream: number;
  readonly key: string;
  readonly rangeEnd: string;
  /**
   * How many revisions before the newest the watcher starts. Undefined means start revision 0, which watches only new
   * changes.
   */
  readonly back: number | undefined;
  readonly prevKv: boolean;
  readonly fragment: boolean;
  readonly filters: readonly number[];
}

type Step =
  | { readonly type: 'write'; readonly at: OperationAt }
  | { readonly type: 'compact'; readonly back: number }
  | { readonly type: 'watch'; readonly plan: WatcherPlan }
  | { readonly type: 'read'; readonly stream: number; readonly count: number }
  | { readonly type: 'slice' }
  | { readonly type: 'stall' };

const streamCount = 3;
const stream = fc.integer({ min: 0, max: streamCount - 1 });
const plan: fc.Arbitrary<WatcherPlan> = fc.record({
  stream,
  key: fc.constantFrom('', 'a', 'b'),
  rangeEnd: fc.constantFrom('', '\0', 'c'),
  back: fc.option(fc.integer({ min: -3, max: 20 }), { nil: undefined }),
  prevKv: fc.boolean(),
  fragment: fc.boolean(),
  filters: fc.constantFrom([], [], [0], [1]),
});
const step: fc.Arbitrary<Step> = fc.oneof(
  { weight: 12, arbitrary: write.map((at) => ({ type: 'write' as const, at })) },
  { weight: 1, arbitrary: fc.record({ type: fc.constant('compact' as const), back: fc.nat({ max: 10 }) }) },
  { weight: 3, arbitrary: plan.map((drawn) => ({ type: 'watch' as const, plan: drawn })) },
  { weight: 4, arbitrary: fc.record({ type: fc.constant('read' as const), stream, count: fc.nat({ max: 4 }) }) },
  { weight: 3, arbitrary: fc.constant({ type: 'slice' as const }) },
  { weight: 1, arbitrary: fc.constant({ type: 'stall' as const }) },
);

interface Watched {
  readonly plan: WatcherPlan;
  readonly start: number;
  readonly responses: WatchResponse[];
}

/** Runs the steps and checks what every watcher received. Throws at the first violated guarantee. */
async function run(steps: readonly Step[], limits: Parameters<typeof createTestHub>[1]): Promise<void> {
  const store = createStore();
  const model = new Model();
  const test = createTestHub(store, limits);
  const streams: TestStream[] = Array.from({ length: streamCount }, () => test.open(200));
  const watched: Watched[][] = streams.map(() => []);
  const take = async (index: number): Promise<boolean> => {
    const response = await streams[index]?.next();
    if (response) watched[index]?.[clampInteger(response.watch_id)]?.responses.push(response);
    return response !== undefined;
  };

  let stalls = 0;
  for (const each of steps) {
    if (each.type === 'write') {
      const asked = each.at(model.revision);
      if (checkOperation(asked)) continue;
      model.execute(asked);
      execute(store, asked);
    } else if (each.type === 'compact') {
      const asked = { type: 'compact' as const, request: { revision: model.revision - each.back } };
      model.execute(asked);
      execute(store, asked);
    } else if (each.type === 'watch') {
      const { plan: drawn } = each;
      const start = drawn.back === undefined ? 0 : Math.max(1, model.revision - drawn.back);
      if (drawn.rangeEnd === 'c' || drawn.rangeEnd !== '' || drawn.key !== '') {
        watched[drawn.stream]?.push({ plan: drawn, start: start || model.revision + 1, responses: [] });
        streams[drawn.stream]?.create({
          key: Buffer.from(drawn.key),
          range_end: Buffer.from(drawn.rangeEnd),
          start_revision: start,
          prev_kv: drawn.prevKv,
          fragment: drawn.fragment,
          filters: [...drawn.filters],
        });
      }
    } else if (each.type === 'read') {
      for (let i = 0; i < each.count; i++) if (!(await take(each.stream))) break;
    } else if (each.type === 'stall') {
      // This is long enough for the budget to drop queued events, but not to end a stream.
      if (stalls++ < 2) test.clock.advance(750);
    } else {
      test.runSlice();
    }
  }
  for (let busy = true; busy;) {
    busy = test.runSlice();
    for (let index = 0; index < streamCount; index++) while (await take(index)) busy = true;
    busy ||= test.runSlice() || (store as StateMachine).keyspace.pins.size > 0;
  }
  expect(test.budget.heldBytes === 0, 'the budget is given back');
  for (const each of watched.flat()) check(each, model);
  test.hub.close();
}

function check({ plan: drawn, start, responses }: Watched, model: Model): void {
  const [created, ...rest] = responses;
  expect(created?.created === true && created.events.length === 0, 'created comes first');
  const canceled = rest.at(-1)?.canceled === true ? rest.pop() : undefined;
  const wanted = expectedChanges(drawn, start, model);
  const events = rest.flatMap((response) => response.events);
  if (canceled) {
    const next = wanted[events.length]?.main ?? Infinity;
    expect(clampInteger(canceled.compact_revision) > 0 && next !== 0, 'a compacted watcher is told the revision');
    expect(
      canceled.cancel_reason === '' && clampInteger(canceled.header?.revision) === 0,
      'without reason or revision',
    );
  } else {
    expect(events.length === wanted.length, `every event: ${events.length} of ${wanted.length}`);
  }
  events.forEach((event, i) => checkEvent(event, { change: wanted[i], drawn, model }));
  checkResponses(rest, drawn);
}

function expectedChanges(drawn: WatcherPlan, start: number, model: Model): ModelChange[] {
  const key = drawn.key === '' ? '\0' : drawn.key;
  const isIn = (each: string): boolean =>
    drawn.rangeEnd === '' ? each === key : each >= key && (drawn.rangeEnd === '\0' || each < drawn.rangeEnd);
  return model.changes.filter(
    (change) => change.main >= start && isIn(change.key) && !drawn.filters.includes(change.isDelete ? 1 : 0),
  );
}

function checkEvent(
  event: WatchResponse['events'][number],
  { change, drawn, model }: { change: ModelChange | undefined; drawn: WatcherPlan; model: Model },
): void {
  const kv = event.kv;
  expect(Buffer.from(kv?.key ?? []).toString('latin1') === change?.key, 'keys in order');
  expect(clampInteger(kv?.mod_revision) === change?.main, 'revisions in order');
  expect((event.type === 1) === change?.isDelete, 'puts and deletes as they were');
  expect(Buffer.from(kv?.value ?? []).toString('latin1') === change?.value, 'values as they were');
  const before = change.main - 1;
  const isCreate = !change.isDelete && change.create === change.main;
  const previous = drawn.prevKv && !isCreate ? model.at(change.key, before) : undefined;
  if (event.prev_kv) expect(clampInteger(event.prev_kv.mod_revision) === previous?.main, 'the previous version');
  else expect(!previous || before < model.compacted, 'a previous version unless it is compacted');
}

function checkResponses(responses: readonly WatchResponse[], drawn: WatcherPlan): void {
  let last = 0;
  let isOpen = false;
  for (const response of responses) {
    const revisions = response.events.map((event) => clampInteger(event.kv?.mod_revision));
    expect(revisions.length > 0, 'no empty response');
    expect(clampInteger(response.header?.revision) >= Math.max(...revisions), 'the header is not before the events');
    expect((revisions[0] ?? 0) > last || isOpen, 'a revision is never split');
    expect(!response.fragment || drawn.fragment, 'fragments only where asked for');
    isOpen = response.fragment;
    last = revisions.at(-1) ?? 0;
  }
  expect(!isOpen, 'the last fragment says so');
}

function expect(condition: boolean, promise: string): asserts condition {
  if (!condition) throw new Error(`broken: ${promise}`);
}

t.test(
  'every watcher receives each change once, in order and in whole revisions, or is canceled as compacted',
  async (t) => {
    // The small limits make every stream a slow consumer, and every revision a large one that takes several slices.
    const limits = fc.record({
      maxQueuedBytes: fc.constantFrom(300, 3000),
      budgetBytes: fc.constantFrom(Infinity, 4000),
      maxGatheredBytes: fc.constantFrom(Infinity, 400, 1),
      sliceWork: fc.constantFrom(Infinity, 100, 10),
    });
    const check = fc.asyncProperty(fc.array(step, { maxLength: 80, size: 'max' }), limits, run);
    await t.resolves(fc.assert(check, { numRuns: 600 }));
  },
);
