// Tests the rules for leadership transfer (Raft thesis, 3.10). There is one test for each rule.
import t from 'tap';
import { confirm, data, leader, ofType, settle, solo } from './support/solo.ts';

const caughtUp = (): ReturnType<typeof leader> => {
  const raft = leader();
  for (const from of [2n, 3n]) confirm(raft, { from, index: 1 });
  settle(raft);
  return raft;
};

t.test('3.10: a leader drops proposals during a leadership transfer', (t) => {
  const raft = caughtUp();
  raft.transferLeadership(2n);
  t.equal(raft.propose(data('a')), 'dropped');
  t.end();
});

t.test('3.10: a leader sends timeoutNow immediately if the transfer target already has the whole log', (t) => {
  const raft = caughtUp();
  t.equal(raft.transferLeadership(2n), 'accepted');
  t.match(ofType(settle(raft).sent, 'timeoutNow'), [{ to: 2n, term: 1 }]);
  t.equal(raft.status().transferee, 2n);
  t.end();
});

t.test('3.10: a leader replicates missing entries to the transfer target before it sends timeoutNow', (t) => {
  const raft = caughtUp();
  raft.propose(data('a'));
  raft.transferLeadership(2n);
  t.match(ofType(settle(raft).sent, 'append'), [{ to: 2n, entries: { length: 1 } }, { to: 3n }]);
  confirm(raft, { from: 3n, index: 2 });
  t.equal(ofType(settle(raft).sent, 'timeoutNow').length, 0);
  confirm(raft, { from: 2n, index: 2 });
  t.match(ofType(settle(raft).sent, 'timeoutNow'), [{ to: 2n }]);
  t.end();
});

t.test(
  '3.10: a transfer target campaigns immediately, skips pre-vote, and marks its vote requests as a transfer',
  (t) => {
    const raft = solo({ preVote: true, checkQuorum: true });
    raft.step({ type: 'timeoutNow', from: 2n, to: 1n, term: 1 });
    t.match(raft.status(), { role: 'candidate', term: 2 });
    t.match(ofType(settle(raft).sent, 'vote'), [{ transfer: true }, { transfer: true }]);
    t.end();
  },
);

t.test("3.10: the old leader steps down when it receives the transfer target's vote request for the new term", (t) => {
  const raft = caughtUp();
  raft.transferLeadership(2n);
  settle(raft);
  raft.step({ type: 'vote', from: 2n, to: 1n, term: 2, lastIndex: 1, lastTerm: 1, transfer: true });
  t.match(raft.status(), { role: 'follower', term: 2, vote: 2n, transferee: 0n });
  t.end();
});

t.test('3.10: a leader aborts a leadership transfer after an election timeout and accepts proposals again', (t) => {
  const raft = caughtUp();
  raft.transferLeadership(2n);
  for (let tick = 0; tick < 9; tick++) raft.tick();
  t.equal(raft.propose(data('a')), 'dropped');
  raft.tick();
  t.match(raft.status(), { role: 'leader', transferee: 0n });
  t.equal(raft.propose(data('a')), 'accepted');
  t.end();
});

t.test(
  'transferLeadership fails if the target is not a voter, or if the member it is called on is not the leader',
  (t) => {
    const raft = leader({ config: { voters: [1n, 2n], votersOutgoing: [], learners: [3n] } });
    t.equal(raft.transferLeadership(3n), 'notVoter');
    t.equal(raft.transferLeadership(9n), 'notVoter');
    t.equal(solo().transferLeadership(2n), 'notLeader');
    t.equal(raft.propose(data('a')), 'accepted');
    t.end();
  },
);

t.test(
  'a second transferLeadership call replaces the target, and naming the leader itself cancels the transfer',
  (t) => {
    const raft = caughtUp();
    raft.transferLeadership(2n);
    raft.transferLeadership(3n);
    t.strictSame(
      ofType(settle(raft).sent, 'timeoutNow').map(({ to }) => to),
      [2n, 3n],
    );
    raft.transferLeadership(1n);
    t.equal(raft.status().transferee, 0n);
    t.end();
  },
);

t.test('a member ignores a timeoutNow message from an earlier term', (t) => {
  const raft = solo({ hardState: { term: 5, vote: 0n, commit: 0 } });
  raft.step({ type: 'timeoutNow', from: 2n, to: 1n, term: 4 });
  t.match(raft.status(), { role: 'follower', term: 5 });
  t.end();
});
