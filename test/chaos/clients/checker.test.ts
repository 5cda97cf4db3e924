/**
 * Tests that the history checker (`judge`) reports nothing for a correct history, and detects each way in which a
 * history is corrupted here.
 */
import t from 'tap';
import { type Question, judge } from './checker.ts';
import { type Memory, type SeenAnswer, type SeenEvent, createMemory } from './history.ts';

const row = (value: string, revision: number, more: { createRevision?: number; version?: number } = {}) => ({
  key: 'k',
  value,
  createRevision: more.createRevision ?? revision,
  modRevision: revision,
  version: more.version ?? 1,
  lease: '',
});
const [first, second] = [row('a', 2), row('b', 3, { createRevision: 2, version: 2 })];

/**
 * Returns a correct history: two puts, a read between them, watchers, a serializable read, and a lease that expired on
 * time.
 */
function rightMemory() {
  const memory = createMemory();
  const put = (value: string, at: number, revision: number) => ({
    client: 1,
    input: { kind: 'put', key: 'k', value, lease: '' } as const,
    calledAt: at,
    result: { at: at + 1, output: { revision, succeeded: true, answers: [{ kind: 'put' } as const] } },
  });
  const read = {
    client: 2,
    input: { kind: 'range', key: 'k', end: undefined } as const,
    calledAt: 3,
    result: { at: 4, output: { revision: 2, succeeded: true, answers: [{ kind: 'range', rows: [first] } as const] } },
  };
  memory.operations.push(put('a', 1, 2), read, put('b', 5, 3));
  const events: SeenEvent[] = [
    { key: 'k', row: first, deleted: false, previous: undefined },
    { key: 'k', row: second, deleted: false, previous: first },
  ];
  const watch = {
    name: 'w',
    first: 1,
    isVisitor: false,
    answers: events.map((event) => ({ kind: 'shown' as const, revision: 3, events: [event], compacted: 0 })),
    next: 4,
    cancellations: [],
  };
  memory.watches.push({ ...watch, answers: [...watch.answers] }, watch);
  memory.localReads.push({ client: 1, member: 0, run: 1, revision: 2, key: 'k', end: undefined, rows: [first] });
  const pastRead = { client: 1, key: 'k', end: undefined, compacted: 3 };
  memory.pastReads.push({ ...pastRead, revision: 2, rows: [first] }, { ...pastRead, revision: 2, rows: 'compacted' });
  // This watcher started after the first change had been compacted. Its event for the second change therefore has no
  // previous value.
  const late = { kind: 'shown' as const, revision: 3, events: [{ ...events[1], previous: undefined }], compacted: 3 };
  memory.watches.push({
    ...watch,
    name: 'late',
    answers: [{ kind: 'gap', from: 1, to: 3, compacted: 3 }, late as SeenAnswer],
  });
  memory.tenancies.push({ lease: '1', key: 'lease/1', promisedUntilMs: 10, goneMs: 11 });
  return memory;
}

const spoilt: Readonly<Record<string, readonly [Question, (memory: ReturnType<typeof rightMemory>) => void]>> = {
  'an acknowledged write that no watcher sees': [
    'linearizable',
    ({ operations }) => {
      const last = operations.at(-1) as Memory['operations'][number];
      operations.push({ ...last, calledAt: 7, input: { kind: 'put', key: 'k', value: 'c', lease: '' } });
    },
  ],
  'a stale linearizable read': [
    'linearizable',
    ({ operations }) => {
      const read = operations[1] as Memory['operations'][number];
      operations.push({ ...read, calledAt: 20, result: read.result && { ...read.result, at: 21 } });
    },
  ],
  'a watcher that misses a change': ['watches', ({ watches }) => void watches[0]?.answers.shift()],
  'a watcher that receives an event twice': [
    'watches',
    ({ watches: [watch] }) => void (watch?.answers[1] && watch.answers.push(watch.answers[1])),
  ],
  'a progress notification that overtakes an event': [
    'watches',
    ({ watches: [watch] }) =>
      void watch?.answers.splice(1, 0, { kind: 'shown', revision: 3, events: [], compacted: 0 }),
  ],
  'a watch gap beyond the requested compaction': [
    'watches',
    ({ watches }) => void watches[2]?.answers.splice(0, 1, { kind: 'gap', from: 1, to: 3, compacted: 2 }),
  ],
  'a watch gap that does not advance the revision': [
    'watches',
    ({ watches }) => void watches[2]?.answers.splice(0, 1, { kind: 'gap', from: 3, to: 3, compacted: 3 }),
  ],
  'a missing event after a watch gap': ['watches', ({ watches }) => void watches[2]?.answers.pop()],
  'a compacted event that is delivered after a watch gap': [
    'watches',
    ({ watches }) => {
      const before = watches[0]?.answers[0];
      if (before) watches[2]?.answers.splice(1, 0, before);
    },
  ],
  'an event that lacks its previous value although that value is not compacted': [
    'watches',
    ({ watches }) => {
      const answer = watches[2]?.answers[1];
      if (answer?.kind === 'shown') watches[2]?.answers.splice(1, 1, { ...answer, compacted: 2 });
    },
  ],
  'a historical read of a state that never existed': [
    'past reads',
    ({ pastReads }) => {
      const read = pastReads[0];
      if (read) pastReads.push({ ...read, revision: 3 });
    },
  ],
  'a historical read that is rejected as compacted although no such compaction was requested': [
    'past reads',
    ({ pastReads }) => {
      const read = pastReads[1];
      if (read) pastReads.push({ ...read, compacted: 2 });
    },
  ],
  'a lease that expired early': [
    'leases',
    ({ tenancies: [tenancy] }) => {
      if (tenancy) tenancy.goneMs = 9;
    },
  ],
  'a lease that never expired': [
    'leases',
    ({ tenancies: [tenancy] }) => {
      if (tenancy) tenancy.goneMs = undefined;
    },
  ],
  'a serializable read that goes back to an older revision': [
    'local reads',
    ({ localReads }) =>
      void localReads.push(
        { client: 1, member: 0, run: 1, revision: 3, key: 'k', end: undefined, rows: [second] },
        { client: 1, member: 0, run: 1, revision: 2, key: 'k', end: undefined, rows: [first] },
      ),
  ],
  'a serializable read of a state that never existed': [
    'local reads',
    ({ localReads }) =>
      void localReads.push({ client: 2, member: 0, run: 1, revision: 3, key: 'k', end: undefined, rows: [first] }),
  ],
};

t.test('the history checker reports no violation for a correct history', async (t) => {
  t.strictSame(Object.values(judge(rightMemory()).verdicts).flat(), []);
});

for (const [what, [question, spoil]] of Object.entries(spoilt)) {
  t.test(`the history checker detects ${what}`, async (t) => {
    const memory = rightMemory();
    spoil(memory);
    t.not(judge(memory).verdicts[question].length, 0);
  });
}
