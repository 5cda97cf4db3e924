// Tests a member's state after a restart and a new leader's initial state (Raft thesis, section 3.8, and figure 2 of
// the Raft paper).
import t from 'tap';
import { confirm, entry, five, leader, log, ofType, settle, solo } from './support/solo.ts';

const append = { type: 'append', from: 2n, to: 1n, prevIndex: 0, prevTerm: 0, commit: 0, entries: [] } as const;

t.test('3.8: a restarted member is a follower without a leader, and keeps its term and vote', (t) => {
  const raft = solo({ hardState: { term: 4, vote: 1n, commit: 0 } });
  t.match(raft.status(), { role: 'follower', leader: 0n, term: 4, vote: 1n });
  // The member was a candidate before the restart. Votes that arrive late for that campaign must not make it leader.
  for (const from of [2n, 3n]) raft.step({ type: 'voteResponse', from, to: 1n, term: 4, granted: true });
  t.equal(raft.role, 'follower');
  t.end();
});

t.test(
  '3.8: a member that lost its commit index in a restart relearns it from the leader and applies every entry',
  (t) => {
    const raft = solo({ entries: log(1, 1, 1), hardState: { term: 1, vote: 0n, commit: 0 } });
    t.strictSame(settle(raft).applied, []);
    raft.step({ ...append, term: 1, prevIndex: 3, prevTerm: 1, commit: 3 });
    t.strictSame(
      settle(raft).applied.map(({ index }) => index),
      [1, 2, 3],
    );
    t.end();
  },
);

t.test('3.8: after a restart, ready() does not return entries that the state machine has already applied', (t) => {
  const raft = solo({
    entries: log(1, 1, 1),
    hardState: { term: 1, vote: 0n, commit: 2 },
    initial: { applied: 2 },
  });
  t.strictSame(settle(raft).applied, []);
  raft.step({ ...append, term: 1, prevIndex: 3, prevTerm: 1, commit: 3 });
  t.strictSame(
    settle(raft).applied.map(({ index }) => index),
    [3],
  );
  t.end();
});

t.test(
  '3.8: after all members have restarted, the new leader commits the entries that the previous leader had committed',
  (t) => {
    const raft = leader({ entries: log(1, 1), hardState: { term: 1, vote: 0n, commit: 0 } });
    t.equal(raft.commit, 0);
    confirm(raft, { from: 2n, index: 3 });
    t.strictSame(
      settle(raft).applied.map(({ index, term }) => [index, term]),
      [
        [1, 1],
        [2, 1],
        [3, 2],
      ],
    );
    t.end();
  },
);

t.test(
  'figure 2: a new leader immediately sends an append to every follower, assuming that their logs match its own',
  (t) => {
    const raft = solo({ config: five, entries: log(1, 1) });
    raft.campaign();
    settle(raft);
    for (const from of [2n, 3n]) raft.step({ type: 'voteResponse', from, to: 1n, term: 2, granted: true });
    const sent = ofType(settle(raft).sent, 'append');
    t.strictSame(
      sent.map(({ to }) => to),
      [2n, 3n, 4n, 5n],
    );
    for (const message of sent) t.match(message, { term: 2, prevIndex: 2, prevTerm: 1, commit: 0 });
    t.strictSame(
      [2n, 3n, 4n, 5n].map((id) => raft.status().progress.get(id)?.match),
      [0, 0, 0, 0],
      'and counts nobody before it has answered',
    );
    t.end();
  },
);

t.test(
  '5.4.2, figure 8: even if a majority stores an entry from an earlier term, that entry can be overwritten until the leader commits an entry of its own term',
  (t) => {
    // Figure 8 (c): the leader of term 4 has replicated the entry from term 2 to three of the five members.
    const spread = leader({ config: five, entries: log(1, 2), hardState: { term: 3, vote: 0n, commit: 0 } });
    for (const from of [2n, 3n]) confirm(spread, { from, index: 2 });
    t.equal(spread.commit, 0);

    // Figure 8 (d): a candidate whose last entry is from term 3 can still win the votes of the members that store the
    // entry from term 2, and then overwrites that entry.
    const overwritten = solo({ config: five, entries: log(1, 2), hardState: { term: 4, vote: 0n, commit: 0 } });
    const ask = { type: 'vote', from: 5n, to: 1n, term: 5, lastIndex: 2, lastTerm: 3, transfer: false } as const;
    overwritten.step(ask);
    t.match(settle(overwritten).sent, [{ type: 'voteResponse', granted: true }]);
    const other = entry({ term: 3, index: 2 });
    overwritten.step({ ...append, from: 5n, term: 5, prevIndex: 1, prevTerm: 1, entries: [other] });
    t.match(settle(overwritten).written, [{ term: 3, index: 2 }]);

    // Figure 8 (e): once a majority also stores an entry from term 4, both entries are committed, and that majority
    // rejects a candidate whose log ends in term 3.
    for (const from of [2n, 3n]) confirm(spread, { from, index: 3 });
    t.equal(spread.commit, 3);
    const kept = solo({ config: five, entries: log(1, 2, 4), hardState: { term: 4, vote: 0n, commit: 3 } });
    kept.step(ask);
    t.match(settle(kept).sent, [{ type: 'voteResponse', granted: false }]);
    t.end();
  },
);

t.test(
  "5.4.3: a member with a committed entry rejects any candidate that lacks the entry, however high the candidate's term",
  (t) => {
    for (const term of [3, 4, 90]) {
      const raft = solo({ config: five, entries: log(1, 2), hardState: { term: 2, vote: 0n, commit: 2 } });
      const lacking = { lastIndex: 1, lastTerm: 1, transfer: false } as const;
      raft.step({ type: 'vote', from: 5n, to: 1n, term, ...lacking });
      t.match(settle(raft).sent, [{ type: 'voteResponse', term, granted: false }]);
    }
    t.end();
  },
);
