// Tests the extra election rules that are needed because a configuration change takes effect only when it is applied. A
// candidate must have applied every change that it knows to be committed, and vote requests and responses carry the
// sender's commit index. There is one test for each rule.
import type { Config } from '@flotilla/raft';
import t from 'tap';
import { change, changeEntry, entry, log, ofType, remove, settle, solo, three, voter, write } from './support/solo.ts';

const ballot = { type: 'vote', to: 1n, lastIndex: 9, lastTerm: 9, transfer: false } as const;
const append = { type: 'append', from: 2n, to: 1n, prevIndex: 0, prevTerm: 0, commit: 0 } as const;

t.test(
  'a member does not campaign until it has applied every configuration change that it knows to be committed',
  (t) => {
    const raft = solo();
    const removed = changeEntry({ term: 1, index: 1 }, change('auto', remove(3n)));
    raft.step({ ...append, term: 1, commit: 1, entries: [removed] });
    write(raft);
    for (let tick = 0; tick < 50; tick++) raft.tick();
    raft.campaign();
    t.match(raft.status(), { role: 'follower', term: 1 });
    raft.applyConfChange(removed);
    raft.campaign();
    t.match(raft.status(), { role: 'candidate', term: 2 });
    t.strictSame(
      ofType(settle(raft).sent, 'vote').map(({ to }) => to),
      [2n],
    );
    t.end();
  },
);

t.test(
  'if the election timeout expires before a member has applied a committed configuration change, the member campaigns one tick after applying the change',
  (t) => {
    const raft = solo();
    const removed = changeEntry({ term: 1, index: 1 }, change('auto', remove(3n)));
    raft.step({ ...append, term: 1, commit: 1, entries: [removed] });
    write(raft);
    for (let tick = 0; tick < 25; tick++) raft.tick();
    raft.applyConfChange(removed);
    t.equal(raft.role, 'follower');
    raft.tick();
    t.equal(raft.role, 'candidate');
    t.end();
  },
);

t.test('a member that receives timeoutNow applies a committed configuration change first, and then campaigns', (t) => {
  const raft = solo();
  const removed = changeEntry({ term: 1, index: 1 }, change('auto', remove(2n)));
  raft.step({ ...append, term: 1, commit: 1, entries: [removed] });
  raft.step({ type: 'timeoutNow', from: 2n, to: 1n, term: 1 });
  t.equal(raft.role, 'follower');
  t.match(ofType(settle(raft).sent, 'vote'), [{ to: 3n, transfer: true }]);
  t.end();
});

t.test(
  'a member that has postponed acting on a timeoutNow message does not campaign if the term changes in the meantime',
  (t) => {
    const raft = solo();
    const removed = changeEntry({ term: 1, index: 1 }, change('auto', remove(2n)));
    raft.step({ ...append, term: 1, commit: 1, entries: [removed] });
    raft.step({ type: 'timeoutNow', from: 2n, to: 1n, term: 1 });
    raft.step({ type: 'heartbeat', from: 3n, to: 1n, term: 2, commit: 0, round: 0 });
    settle(raft);
    t.match(raft.status(), { role: 'follower', term: 2, leader: 3n });
    t.end();
  },
);

t.test('a member that starts with two configuration changes in its log infers that the first one is committed', (t) => {
  const first = changeEntry({ term: 1, index: 2 }, change('auto', voter(4n)));
  const second = changeEntry({ term: 1, index: 3 }, change('auto', voter(5n)));
  const raft = solo({ entries: [entry({ term: 1, index: 1 }), first, second] });
  t.match(raft.status(), { commit: 2, applied: 0 });
  raft.campaign();
  t.equal(raft.role, 'follower', 'so it may not campaign before it is applied');
  settle(raft);
  t.match(raft.status(), { applied: 2, config: { voters: [1n, 2n, 3n, 4n] }, confChangePending: true });
  t.end();
});

t.test(
  'a follower fails an assertion if the leader appends a configuration change before the previous one is committed',
  (t) => {
    const list = [1, 2].map((index) => changeEntry({ term: 1, index }, change('auto', voter(BigInt(index + 3)))));
    t.throws(() => solo().step({ ...append, term: 1, entries: list }), /before the one before was committed/);
    t.end();
  },
);

t.test(
  'if a vote rejection shows that a configuration change is committed, the candidate applies the change before campaigning again',
  (t) => {
    const voterTwo = solo({ entries: log(1, 1, 1), hardState: { term: 1, vote: 0n, commit: 2 } });
    voterTwo.step({ ...ballot, from: 3n, term: 2, lastIndex: 1, lastTerm: 1 });
    t.match(settle(voterTwo).sent, [{ granted: false, committed: { index: 2, term: 1 } }]);

    for (const preVote of [false, true]) {
      const removed = changeEntry({ term: 1, index: 2 }, change('auto', remove(3n)));
      const raft = solo({ preVote, entries: [entry({ term: 1, index: 1 }), removed] });
      raft.campaign();
      settle(raft);
      const type = preVote ? 'preVoteResponse' : 'voteResponse';
      const rejection = { type, from: 3n, to: 1n, term: raft.term, granted: false } as const;
      raft.step({ ...rejection, committed: { index: 2, term: 9 } });
      t.equal(raft.commit, 0, 'of another log it learns nothing');
      raft.step({ ...rejection, committed: { index: 2, term: 1 } });
      t.match(raft.status(), { commit: 2, role: 'follower' });
      settle(raft);
      t.strictSame(raft.status().config.voters, [1n, 2n]);
      raft.campaign();
      t.equal(raft.role, preVote ? 'preCandidate' : 'candidate');
    }
    t.end();
  },
);

t.test(
  'if a granted vote shows that a configuration change is committed, a candidate that still lacks a quorum steps down to apply the change',
  (t) => {
    const voterTwo = solo({ entries: log(1, 1), hardState: { term: 1, vote: 0n, commit: 2 } });
    voterTwo.step({ ...ballot, from: 3n, term: 2, lastIndex: 2, lastTerm: 1 });
    t.match(settle(voterTwo).sent, [{ granted: true, committed: { index: 2, term: 1 } }]);

    const five: Config = { ...three, voters: [1n, 2n, 3n, 4n, 5n] };
    for (const preVote of [false, true]) {
      const removed = changeEntry({ term: 1, index: 2 }, change('auto', remove(3n)));
      const raft = solo({ preVote, config: five, entries: [entry({ term: 1, index: 1 }), removed] });
      raft.campaign();
      settle(raft);
      const type = preVote ? 'preVoteResponse' : 'voteResponse';
      const term = preVote ? raft.term + 1 : raft.term;
      raft.step({ type, from: 2n, to: 1n, term, granted: true, committed: { index: 2, term: 1 } });
      t.match(raft.status(), { commit: 2, role: 'follower' });
      settle(raft);
      t.strictSame(raft.status().config.voters, [1n, 2n, 4n, 5n]);
    }
    t.end();
  },
);

t.test('a learner learns that its promotion was committed from the commit index in a vote request', (t) => {
  const alone: Config = { voters: [1n], votersOutgoing: [], learners: [2n] };
  const promoted = changeEntry({ term: 1, index: 2 }, change('auto', voter(2n)));
  const hardState = { term: 1, vote: 1n, commit: 2 };
  const leader = solo({ preVote: true, config: alone, entries: [entry({ term: 1, index: 1 }), promoted], hardState });
  settle(leader);
  leader.campaign();
  const asked = settle(leader).sent;
  t.match(asked, [{ type: 'preVote', to: 2n, committed: { index: 2, term: 1 } }]);

  const unsynced = entry({ term: 1, index: 3 });
  const entries = [entry({ term: 1, index: 1 }), promoted, unsynced];
  const learner = solo({ id: 2n, config: alone, entries, hardState: { ...hardState, commit: 0 } });
  learner.campaign();
  t.equal(learner.role, 'follower', 'it does not know better');
  for (const message of asked) learner.step(message);
  t.match(settle(learner).sent, [{ granted: false }], 'its log is longer');
  t.match(learner.status(), { applied: 2, config: { voters: [1n, 2n] } });
  learner.campaign();
  t.equal(learner.role, 'candidate');
  t.end();
});

t.test(
  'a candidate with a quorum of votes becomes leader even if a vote reports a committed configuration change',
  (t) => {
    const removed = changeEntry({ term: 1, index: 2 }, change('auto', remove(3n)));
    const raft = solo({ entries: [entry({ term: 1, index: 1 }), removed] });
    raft.campaign();
    settle(raft);
    const committed = { index: 2, term: 1 };
    raft.step({ type: 'voteResponse', from: 2n, to: 1n, term: raft.term, granted: true, committed });
    t.equal(raft.role, 'leader');
    t.end();
  },
);

t.test('without pre-vote, a member lets an unknown candidate with an up-to-date log catch up with its term', (t) => {
  const react = (request: { from: bigint; lastIndex: number }) => {
    const raft = solo({ entries: log(1, 1), hardState: { term: 5, vote: 0n, commit: 0 } });
    raft.step({ ...ballot, ...request, term: 2, lastTerm: 1 });
    const answers = ofType(settle(raft).sent, 'voteResponse').map(({ term, granted }) => ({ term, granted }));
    raft.campaign();
    return { answers, term: raft.term };
  };
  t.strictSame(react({ from: 4n, lastIndex: 3 }), { answers: [{ term: 5, granted: false }], term: 5 });
  t.strictSame(react({ from: 4n, lastIndex: 1 }), { answers: [], term: 6 }, 'the candidate has an older log');
  t.strictSame(react({ from: 2n, lastIndex: 3 }), { answers: [], term: 6 }, 'the candidate is a known voter');
  t.end();
});
