// Tests Raft's limits and flow control: how much data may be in flight, and which messages must not be sent twice.
import type { Message } from '@flotilla/raft';
import t from 'tap';
import { confirm, data, entry, leader, log, ofType, settle, solo, three } from './support/solo.ts';

const append = { type: 'append', from: 2n, to: 1n, term: 1, prevIndex: 0, prevTerm: 0, commit: 0 } as const;
const rejection = { type: 'appendResponse', from: 2n, to: 1n, term: 1, rejected: true } as const;

/** Returns a heartbeat response from the follower `from`. */
function answered(from: bigint): Message {
  return { type: 'heartbeatResponse', from, to: 1n, term: 1, round: 0 };
}

t.test('a leader drops proposals that exceed maxUncommittedBytes until earlier entries are committed', (t) => {
  const raft = leader({ maxUncommittedBytes: 100 });
  confirm(raft, { from: 2n, index: 1 });
  t.equal(raft.propose(data('x'.repeat(500))), 'accepted', 'an idle leader takes a batch of any size');
  t.equal(raft.propose(data('y')), 'dropped');
  settle(raft);
  confirm(raft, { from: 2n, index: 2 });
  t.equal(raft.propose(data('y')), 'accepted');
  t.end();
});

t.test(
  'ready() returns committed entries in batches limited by maxCommittedBytes, in order and without duplicates',
  (t) => {
    const raft = solo({ maxCommittedBytes: 40 });
    raft.step({ ...append, entries: log(1, 1, 1, 1, 1), commit: 5 });
    const portions: number[][] = [];
    for (let ready = raft.ready(); ready !== undefined; ready = raft.ready()) {
      if (ready.mustSync) raft.synced(ready);
      portions.push(ready.committed.map(({ index }) => index));
    }
    t.strictSame(portions.slice(0, 3), [[1, 2], [3, 4], [5]]);
    t.end();
  },
);

t.test('a leader drops ReadIndex requests that exceed maxPendingReads', (t) => {
  const raft = leader({ maxPendingReads: 2 });
  t.strictSame(
    ['a', 'b', 'c'].map((context) => raft.readIndex(context)),
    ['accepted', 'accepted', 'dropped'],
  );
  confirm(raft, { from: 2n, index: 1 });
  settle(raft);
  raft.step({ type: 'heartbeatResponse', from: 2n, to: 1n, term: 1, round: 1 });
  t.match(raft.ready()?.readStates, [{ context: 'a' }, { context: 'b' }]);
  t.equal(raft.readIndex('d'), 'accepted', 'answered reads make room');
  t.end();
});

t.test(
  'maxInflightBytes limits the unacknowledged appends to a follower, but a single oversized entry is still sent',
  (t) => {
    const raft = leader({ maxInflightBytes: 100, maxMessageBytes: 50 });
    for (const from of [2n, 3n]) confirm(raft, { from, index: 1 });
    settle(raft);
    raft.propose(data('a', 'b', 'c', 'd', 'e', 'f', 'g', 'h', 'i', 'j'));
    const sizes = ofType(settle(raft).sent, 'append')
      .filter(({ to, entries }) => to === 2n && entries.length > 0)
      .map(({ entries }) => entries.length);
    t.strictSame(sizes, [2, 2, 2], '34 bytes a message, until 100 are reached');
    confirm(raft, { from: 2n, index: 3 });
    t.equal(ofType(settle(raft).sent, 'append').filter(({ to, entries }) => to === 2n && entries.length > 0).length, 1);
    raft.propose(data('x'.repeat(1000)));
    confirm(raft, { from: 2n, index: 11 });
    t.match(ofType(settle(raft).sent, 'append')[0]?.entries, [{ index: 12 }]);
    t.end();
  },
);

t.test(
  'when several appends wait for one disk write, a follower sends a single acknowledgement, for the highest index',
  (t) => {
    const raft = solo();
    raft.step({ ...append, entries: log(1, 1) });
    raft.step({ ...append, prevIndex: 2, prevTerm: 1, entries: [entry({ term: 1, index: 3 })] });
    raft.step({ ...append, entries: log(1) });
    const { sent } = settle(raft);
    t.strictSame(
      ofType(sent, 'appendResponse').map(({ index }) => index),
      [3],
    );
    t.end();
  },
);

t.test('a candidate starts another campaign only after its vote for itself is durable', (t) => {
  const raft = solo();
  raft.campaign();
  const ready = raft.ready();
  raft.campaign();
  t.equal(raft.term, 1);
  if (ready !== undefined) raft.synced(ready);
  raft.campaign();
  t.equal(raft.term, 2);
  t.end();
});

t.test('a leader sends no snapshot to an inactive follower until that follower responds again', (t) => {
  const raft = leader({ checkQuorum: true });
  for (const from of [2n, 3n]) confirm(raft, { from, index: 1 });
  raft.propose(data('a'));
  settle(raft);
  confirm(raft, { from: 2n, index: 2 });
  settle(raft);
  for (let tick = 0; tick < 10; tick++) raft.tick();
  raft.compact(2);
  raft.reportUnreachable(3n);
  t.equal(ofType(settle(raft).sent, 'snapshot').length, 0);
  raft.step(answered(3n));
  t.match(ofType(settle(raft).sent, 'snapshot'), [{ to: 3n, snapshot: { index: 2, term: 1 } }]);
  t.end();
});

t.test(
  'if a follower rejects an entry that it had acknowledged, the leader delays the next probe until a heartbeat',
  (t) => {
    const raft = leader();
    confirm(raft, { from: 2n, index: 1 });
    raft.reportUnreachable(2n);
    t.equal(ofType(settle(raft).sent, 'append').filter(({ to }) => to === 2n).length, 1);
    raft.step({ ...rejection, index: 1, hintIndex: 0, hintTerm: 0 });
    t.equal(raft.hasReady(), false);
    for (let interval = 0; interval < 3; interval++) {
      raft.tick();
      raft.step(answered(2n));
    }
    t.equal(ofType(settle(raft).sent, 'append').length, 1, 'but at the pace of heartbeats');
    t.end();
  },
);

t.test('the heartbeat rounds for ReadIndex do not make the leader resend appends that are still in flight', (t) => {
  const raft = leader();
  for (const from of [2n, 3n]) confirm(raft, { from, index: 1 });
  raft.propose(data('a'));
  settle(raft);
  for (const context of ['x', 'y', 'z']) {
    raft.readIndex(context);
    t.equal(ofType(settle(raft).sent, 'append').length, 0);
    raft.step(answered(2n));
  }
  t.equal(ofType(settle(raft).sent, 'append').length, 0);
  t.end();
});

t.test(
  'a follower does not mark a snapshot as synced when an earlier log write finishes, but only once the snapshot is installed',
  (t) => {
    const raft = solo();
    raft.step({ ...append, entries: log(1, 1), commit: 1 });
    const old = raft.ready();
    const snapshot = { index: 5, term: 1, config: three };
    raft.step({ type: 'snapshot', from: 2n, to: 1n, term: 1, snapshot });
    raft.step({ ...append, prevIndex: 5, prevTerm: 1, entries: [entry({ term: 1, index: 6 })], commit: 6 });
    t.match(raft.status(), { syncedIndex: 0, compactedIndex: 5, commit: 6 });
    if (old !== undefined) raft.synced(old);
    t.equal(raft.status().syncedIndex, 0);
    const ready = raft.ready();
    t.match(ready, { snapshot, entries: [{ index: 6 }], committed: { length: 0 }, messages: { length: 0 } });
    if (ready !== undefined) raft.synced(ready);
    t.match(raft.status(), { syncedIndex: 6, applied: 5 });
    t.match(raft.ready(), { committed: [{ index: 6 }] }, 'what follows is applied only then');
    t.end();
  },
);

t.test('tickHeartbeat() sends heartbeats, but never ends a term or begins a campaign', (t) => {
  const [leading, following] = [leader(), solo()];
  for (let tick = 0; tick < 100; tick++) for (const raft of [leading, following]) raft.tickHeartbeat();
  t.equal(leading.role, 'leader');
  t.equal(ofType(settle(leading).sent, 'heartbeat').length, 200);
  t.strictSame(settle(following).sent, []);
  t.end();
});
