// Tests the rules for log compaction (Raft paper, section 7, and Raft thesis, chapter 5). There is one test for each
// rule.
import t from 'tap';
import { confirm, data, entry, five, leader, log, ofType, settle, solo, three } from './support/solo.ts';

const message = { from: 2n, to: 1n, term: 3 } as const;
const snapshot = { index: 5, term: 2, config: five };

t.test('7: compact() discards the log up to an applied index and keeps the later entries', (t) => {
  const raft = leader();
  confirm(raft, { from: 2n, index: 1 });
  raft.propose(data('a', 'b'));
  settle(raft);
  confirm(raft, { from: 2n, index: 3 });
  settle(raft);
  raft.compact(2);
  t.match(raft.status(), { compactedIndex: 2, lastIndex: 3, commit: 3 });
  raft.compact(1);
  t.equal(raft.status().compactedIndex, 2, 'never backwards');
  t.throws(() => raft.compact(4), /compacted only what is applied/);
  t.end();
});

t.test(
  '7: a follower keeps the index and term of the last compacted entry for the consistency check of the next append',
  (t) => {
    const raft = solo({ initial: { snapshot } });
    const append = { type: 'append', ...message, prevIndex: 5, commit: 5 } as const;
    t.throws(() => raft.step({ ...append, prevTerm: 1, entries: [] }), /entry 5 of term 1 contradicts/);
    raft.step({ ...append, prevTerm: 2, entries: [entry({ term: 3, index: 6 })] });
    t.match(ofType(settle(raft).sent, 'appendResponse'), [{ rejected: false }]);
    t.equal(raft.status().lastIndex, 6);
    t.end();
  },
);

t.test('7: a leader sends a snapshot when the next entry that a follower needs has been compacted', (t) => {
  const raft = leader();
  for (const from of [2n, 3n]) confirm(raft, { from, index: 1 });
  raft.propose(data('a', 'b'));
  settle(raft);
  confirm(raft, { from: 2n, index: 3 });
  settle(raft);
  raft.compact(3);
  raft.reportUnreachable(3n);
  t.strictSame(
    ofType(settle(raft).sent, 'snapshot').map(({ to, snapshot: sent }) => [to, sent]),
    [[3n, { index: 3, term: 1, config: three }]],
    'with index, term and configuration',
  );
  raft.propose(data('c'));
  t.notOk(
    ofType(settle(raft).sent, 'append').some(({ to }) => to === 3n),
    'nothing follows before it has arrived',
  );
  confirm(raft, { from: 3n, index: 3 });
  t.match(ofType(settle(raft).sent, 'append'), [{ to: 3n, prevIndex: 3, entries: [{ index: 4 }] }], 'then the rest');
  t.end();
});

t.test('7: a leader resends a failed snapshot once the follower responds to a heartbeat', (t) => {
  const raft = leader();
  for (const from of [2n, 3n]) confirm(raft, { from, index: 1 });
  raft.propose(data('a'));
  settle(raft);
  confirm(raft, { from: 2n, index: 2 });
  settle(raft);
  raft.compact(2);
  raft.reportUnreachable(3n);
  settle(raft);
  raft.reportSnapshot(3n, false);
  t.equal(ofType(settle(raft).sent, 'snapshot').length, 0);
  raft.tick();
  raft.tick();
  raft.step({ type: 'heartbeatResponse', from: 3n, to: 1n, term: 1, round: 0 });
  t.equal(ofType(settle(raft).sent, 'snapshot').length, 1);
  t.end();
});

t.test("7: a follower replaces its whole log with a newer snapshot and adopts the snapshot's configuration", (t) => {
  const raft = solo({ entries: log(1, 1) });
  raft.step({ type: 'snapshot', ...message, snapshot });
  const ready = raft.ready();
  t.match(ready, { snapshot, mustSync: true });
  t.strictSame([ready?.entries, ready?.committed], [[], []]);
  t.match(ready?.messagesAfterSync, [{ type: 'appendResponse', index: 5 }], 'told only when it is durable');
  if (ready !== undefined) raft.synced(ready);
  t.match(raft.status(), { lastIndex: 5, commit: 5, applied: 5, compactedIndex: 5, config: five });
  t.end();
});

t.test(
  '7: a follower that already has the last entry of a snapshot keeps its whole log instead of installing the snapshot',
  (t) => {
    const raft = solo({ entries: log(1, 1, 2, 2, 2, 2) });
    raft.step({ type: 'snapshot', ...message, snapshot });
    const { sent, applied } = settle(raft);
    t.match(sent, [{ type: 'appendResponse', index: 5 }]);
    t.equal(applied.length, 5, 'it learns that they are committed');
    t.match(raft.status(), { lastIndex: 6, compactedIndex: 0, config: three });
    t.end();
  },
);

t.test('7: a follower ignores a snapshot older than its commit index and responds with its commit index', (t) => {
  const raft = solo({ entries: log(1, 1, 1, 1, 2, 2), hardState: { term: 3, vote: 0n, commit: 6 } });
  raft.step({ type: 'snapshot', ...message, snapshot });
  t.match(settle(raft).sent, [{ type: 'appendResponse', index: 6, rejected: false }]);
  t.match(raft.status(), { lastIndex: 6, compactedIndex: 0 });
  t.end();
});

t.test('7: a follower ignores a snapshot message from an earlier term', (t) => {
  const raft = solo({ hardState: { term: 9, vote: 0n, commit: 0 } });
  raft.step({ type: 'snapshot', ...message, snapshot });
  t.match(raft.status(), { term: 9, lastIndex: 0, leader: 0n });
  t.end();
});

t.test('7: a candidate that receives a snapshot in its term becomes a follower of the sender', (t) => {
  const raft = solo();
  raft.campaign();
  settle(raft);
  raft.step({ type: 'snapshot', ...message, term: 1, snapshot: { ...snapshot, term: 1 } });
  t.match(raft.status(), { role: 'follower', leader: 2n });
  t.end();
});

t.test('7: ready() returns the entries that follow a snapshot only after the snapshot is installed', (t) => {
  const raft = solo();
  raft.step({ type: 'snapshot', ...message, snapshot });
  const ready = raft.ready();
  const next = [entry({ term: 3, index: 6 })];
  raft.step({ type: 'append', ...message, prevIndex: 5, prevTerm: 2, commit: 6, entries: next });
  t.equal(raft.ready(), undefined);
  if (ready !== undefined) raft.synced(ready);
  const { applied } = settle(raft);
  t.match(applied, [{ index: 6 }]);
  t.end();
});
