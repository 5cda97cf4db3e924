/**
 * Tests that a range served in slices reflects the revision of its first step, regardless of the entries applied
 * between slices.
 */
import fc from 'fast-check';
import t from 'tap';
import { clampInteger, etcdserverpb } from '@flotilla/wire';
import { type Outcome, type Store, createStore } from '@flotilla/mvcc';
import { operation } from '../support/operations.ts';
import { execute } from '../support/server.ts';

type RangeRequest = etcdserverpb.RangeRequest.$Properties;
type RangeResponse = etcdserverpb.RangeResponse.$Properties;

const headerOf = (revision: number) => etcdserverpb.ResponseHeader.encode({ revision }).finish();
const everything = { key: Buffer.of(0), range_end: Buffer.of(0) };

/** Runs a sliced range to completion, and calls `between` after each step except the last. */
function run(
  store: Store,
  request: RangeRequest,
  { keys, between }: { readonly keys: number; readonly between: (step: number) => void },
): Outcome<readonly Uint8Array[]> {
  const slices = store.slicedRange(request, headerOf, { limits: { keys, bytes: 1024 * 1024 } });
  for (let steps = 1; ; steps++) {
    const step = slices.next();
    if (step.done === true) return step.value;
    between(steps);
  }
}

const bytesOf = (pieces: readonly Uint8Array[]): string => Buffer.concat(pieces).toString('hex');
const request = fc.record({
  key: fc.constantFrom('a', 'aa', 'b', '\0').map((key) => Buffer.from(key)),
  range_end: fc.constantFrom('b', 'c', '\0').map((key) => Buffer.from(key)),
  limit: fc.constantFrom(0, 0, 1, 2, 5),
  keys_only: fc.boolean(),
  count_only: fc.constantFrom(false, false, true),
  sort_order: fc.constantFrom(0, 0, 0, 1, 2),
  back: fc.integer({ min: 0, max: 3 }),
});

t.test(
  'a range read that runs in several steps sees one revision despite concurrent writes, and moves to a later revision only after a compaction',
  (t) => {
    const seen = { same: 0, sliced: 0, rejected: 0, later: 0 };
    const property = fc.property(
      fc.array(operation, { minLength: 1, maxLength: 30 }),
      request,
      fc.array(operation, { minLength: 1, maxLength: 20 }),
      fc.integer({ min: 1, max: 3 }),
      (before, { back, ...asked }, meanwhile, keys) => {
        const store = createStore();
        for (const key of ['a', 'aa', 'ab', 'b', 'ba', 'c']) {
          execute(store, { type: 'put', request: { key: Buffer.from(key), value: Buffer.from('first') } });
        }
        for (const operationAt of before) execute(store, operationAt(store.revision));
        const revision = back === 0 ? 0 : Math.max(0, store.revision - back);
        const wanted = { ...asked, revision };
        const first = store.encodedRange(wanted, headerOf);
        const startRevision = store.revision;
        let steps = 0;
        const found = run(store, wanted, {
          keys,
          between(step) {
            steps = step;
            const operationAt = meanwhile[step % meanwhile.length];
            if (operationAt) execute(store, operationAt(store.revision));
          },
        });
        if (steps > 0) seen.sliced++;
        if (!first.ok) return !found.ok && found.error.code === first.error.code;
        if (!found.ok) {
          seen.rejected++;
          return found.error.code === 'compacted' && revision > 0 && revision < store.compactRevision;
        }
        if (bytesOf(found.response) === bytesOf([first.response])) {
          seen.same++;
          return found.revision === startRevision;
        }
        // The range restarted after a compaction, so it must equal a range at the revision that its response reports.
        seen.later++;
        const { response } = store.range({ ...asked, revision: found.revision }) as { response: RangeResponse };
        const { header, kvs, count } = etcdserverpb.RangeResponse.decode(Buffer.concat(found.response));
        const isThat =
          kvs.length === (response.kvs ?? []).length && clampInteger(count) === clampInteger(response.count);
        return (
          revision === 0 &&
          clampInteger(header?.revision) === found.revision &&
          found.revision > startRevision &&
          isThat
        );
      },
    );
    t.doesNotThrow(() => fc.assert(property, { numRuns: 2000 }));
    t.ok(seen.sliced > 300 && seen.same > 1000, JSON.stringify(seen));
    t.end();
  },
);

t.test(
  'a multi-step range read that is interrupted by a compaction restarts if it asked for the latest revision, and fails if it asked for a now compacted revision',
  (t) => {
    const store = createStore();
    const put = (key: string): void => void execute(store, { type: 'put', request: { key: Buffer.from(key) } });
    for (const key of ['a', 'b', 'c', 'd']) put(key);
    const overtake = (step: number): void => {
      if (step !== 1) return;
      put('d');
      execute(store, { type: 'compact', request: { revision: store.revision } });
    };
    const newest = run(store, everything, { keys: 2, between: overtake });
    t.ok(newest.ok);
    t.equal(newest.ok && newest.revision, 6);
    const asked = run(store, { ...everything, revision: 6 }, { keys: 2, between: overtake });
    t.equal(!asked.ok && asked.error.code, 'compacted');
    t.end();
  },
);

t.test('a range read that runs in several steps finishes even if a compaction interrupts every step', (t) => {
  const store = createStore();
  const put = (key: string): void => void execute(store, { type: 'put', request: { key: Buffer.from(key) } });
  for (let i = 0; i < 20; i++) put(`key ${i}`);
  let steps = 0;
  const compactEachTime = (): void => {
    steps++;
    put('key 0');
    execute(store, { type: 'compact', request: { revision: store.revision } });
  };
  t.ok(run(store, everything, { keys: 2, between: compactEachTime }).ok);
  t.ok(steps < 10, `${steps} steps`);
  t.end();
});
