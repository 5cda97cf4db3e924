// Tests the rules for pre-vote (Raft thesis, 9.6), for ignoring vote requests while a leader is active (4.2.3), and for
// a leader stepping down without a quorum (6.2). There is one test for each rule.
import type { VoteMessage } from '@flotilla/raft';
import t from 'tap';
import { entry, five, leader, log, ofType, settle, solo } from './support/solo.ts';

const ask: VoteMessage = {
  type: 'preVote',
  from: 2n,
  to: 1n,
  term: 2,
  lastIndex: 9,
  lastTerm: 1,
  transfer: false,
};
const heartbeat = { type: 'heartbeat', from: 2n, to: 1n, commit: 0, round: 0 } as const;

t.test('9.6: a member sends pre-vote requests before it increments its term', (t) => {
  const raft = solo({ preVote: true, entries: log(1) });
  for (let tick = 0; tick < 10; tick++) raft.tick();
  t.match(raft.status(), { role: 'preCandidate', term: 1, vote: 0n });
  t.match(
    ofType(settle(raft).sent, 'preVote'),
    [2n, 3n].map((to) => ({ to, term: 2, lastIndex: 1, lastTerm: 1 })),
    'in the name of the next term, with the end of its log',
  );
  t.end();
});

t.test('9.6: a pre-candidate starts a real election only after a majority has granted its pre-vote', (t) => {
  const raft = solo({ preVote: true, config: five });
  raft.campaign();
  settle(raft);
  const answer = { type: 'preVoteResponse', to: 1n, term: 1 } as const;
  raft.step({ ...answer, from: 2n, granted: true });
  raft.step({ ...answer, from: 2n, granted: true });
  t.match(raft.status(), { role: 'preCandidate', term: 0 }, 'each consent counts once');
  raft.step({ ...answer, from: 3n, granted: true });
  t.match(raft.status(), { role: 'candidate', term: 1, vote: 1n });
  t.equal(ofType(settle(raft).sent, 'vote').length, 4);
  t.end();
});

t.test('9.6: a pre-candidate that is rejected by a majority becomes a follower again in the same term', (t) => {
  const raft = solo({ preVote: true });
  raft.campaign();
  settle(raft);
  for (const from of [2n, 3n]) raft.step({ type: 'preVoteResponse', from, to: 1n, term: 0, granted: false });
  t.match(raft.status(), { role: 'follower', term: 0 });
  t.end();
});

t.test("9.6: a member grants a pre-vote only if the candidate's log is at least as up to date as its own", (t) => {
  for (const [lastTerm, lastIndex, granted] of [
    [2, 2, true],
    [2, 3, true],
    [3, 1, true],
    [2, 1, false],
    [1, 9, false],
  ] as const) {
    const raft = solo({ preVote: true, entries: log(1, 2) });
    raft.step({ ...ask, term: 4, lastTerm, lastIndex });
    t.match(settle(raft).sent, [{ type: 'preVoteResponse', granted }], `${lastTerm}/${lastIndex}`);
  }
  t.end();
});

t.test('9.6: a follower ignores pre-vote requests until its leader has been silent for an election timeout', (t) => {
  const raft = solo({ preVote: true, checkQuorum: true, random: () => 0.9 });
  raft.step({ ...heartbeat, term: 1 });
  settle(raft);
  raft.step({ ...ask, from: 3n });
  t.equal(raft.hasReady(), false);
  for (let tick = 0; tick < 10; tick++) raft.tick();
  raft.step({ ...ask, from: 3n });
  t.match(settle(raft).sent, [{ type: 'preVoteResponse', term: 2, granted: true }]);
  t.match(raft.status(), { term: 1, leader: 2n, role: 'follower' });
  t.end();
});

t.test(
  '9.6: a learner grants votes and pre-votes once its leader has timed out, although it never campaigns itself',
  (t) => {
    const config = { voters: [2n, 3n], votersOutgoing: [], learners: [1n] };
    for (const type of ['preVote', 'vote'] as const) {
      const raft = solo({ config, preVote: true, checkQuorum: true, random: () => 0 });
      raft.step({ ...heartbeat, term: 1 });
      settle(raft);
      for (let tick = 0; tick < 25; tick++) raft.tick();
      raft.step({ ...ask, type, from: 3n });
      t.match(settle(raft).sent, [{ to: 3n, granted: true }], 'it may have become a voter without knowing');
    }
    t.end();
  },
);

t.test('9.6: a member may grant pre-votes to several candidates, and a pre-vote does not bind its real vote', (t) => {
  const raft = solo({ preVote: true });
  for (const from of [2n, 3n]) raft.step({ ...ask, from });
  t.match(settle(raft).sent, [{ granted: true }, { granted: true }]);
  raft.step({ ...ask, type: 'vote', from: 3n });
  t.match(settle(raft).sent, [{ type: 'voteResponse', granted: true }], 'and binds nobody in the election');
  t.end();
});

t.test('9.6: a member rejects a pre-vote for a term in which it has already voted for another candidate', (t) => {
  const raft = solo({ preVote: true, hardState: { term: 2, vote: 3n, commit: 0 } });
  raft.step({ ...ask, term: 2 });
  t.match(settle(raft).sent, [{ type: 'preVoteResponse', term: 2, granted: false }]);
  raft.step({ ...ask, term: 3 });
  t.match(settle(raft).sent, [{ type: 'preVoteResponse', term: 3, granted: true }], 'in a later term it may');
  t.end();
});

t.test(
  '9.6: with pre-vote, a partitioned member does not increment its term, so it does not disrupt the leader when it rejoins',
  (t) => {
    const away = solo({ preVote: true });
    for (let tick = 0; tick < 500; tick++) {
      away.tick();
      settle(away);
    }
    t.equal(away.term, 0, 'it never raised its term');
    away.step({ ...heartbeat, term: 1 });
    t.match(away.status(), { role: 'follower', term: 1, leader: 2n });
    t.end();
  },
);

t.test(
  '9.6: a pre-vote for an earlier term is rejected with the current term, which the pre-candidate then adopts',
  (t) => {
    const raft = solo({ preVote: true, hardState: { term: 7, vote: 0n, commit: 0 } });
    raft.step({ ...ask, term: 3 });
    t.match(settle(raft).sent, [{ type: 'preVoteResponse', term: 7, granted: false }]);
    const behind = solo({ preVote: true, hardState: { term: 2, vote: 0n, commit: 0 } });
    behind.campaign();
    settle(behind);
    behind.step({ type: 'preVoteResponse', from: 2n, to: 1n, term: 7, granted: false });
    t.match(behind.status(), { role: 'follower', term: 7 });
    t.end();
  },
);

t.test('9.6: a candidate does not count a late pre-vote response as a real vote', (t) => {
  const raft = solo({ preVote: true, config: five });
  raft.campaign();
  settle(raft);
  const answer = { type: 'preVoteResponse', to: 1n, term: 1, granted: true } as const;
  for (const from of [2n, 3n]) raft.step({ ...answer, from });
  settle(raft);
  for (const from of [4n, 5n]) raft.step({ ...answer, from });
  t.equal(raft.role, 'candidate');
  t.end();
});

t.test(
  '4.2.3: a follower with an active leader still grants a vote request that is part of a leadership transfer',
  (t) => {
    const raft = solo({ preVote: true, checkQuorum: true, entries: log(1) });
    raft.step({ ...heartbeat, term: 1 });
    settle(raft);
    raft.step({ ...ask, type: 'vote', from: 3n, transfer: true });
    t.match(ofType(settle(raft).sent, 'voteResponse'), [{ to: 3n, term: 2, granted: true }]);
    t.end();
  },
);

t.test('6.2: a leader steps down if a majority does not respond, so that clients can try another member', (t) => {
  const raft = leader({ checkQuorum: true, config: five });
  raft.step({ type: 'heartbeatResponse', from: 2n, to: 1n, term: 1, round: 0 });
  for (let tick = 0; tick < 10; tick++) raft.tick();
  t.match(raft.status(), { role: 'follower', term: 1, leader: 0n }, 'two of five are no majority');
  t.end();
});

t.test(
  '6.2: checkQuorum counts a follower as active if it responds once per election timeout, even with a rejection',
  (t) => {
    const raft = leader({ checkQuorum: true });
    const accepted = {
      type: 'appendResponse',
      from: 2n,
      to: 1n,
      term: 1,
      rejected: false,
      hintIndex: 0,
      hintTerm: 0,
    } as const;
    for (const answer of [
      { ...accepted, index: 1 },
      { ...accepted, rejected: true, index: 1 },
    ]) {
      raft.step(answer);
      for (let tick = 0; tick < 10; tick++) raft.tick();
      t.equal(raft.role, 'leader');
    }
    for (let tick = 0; tick < 10; tick++) raft.tick();
    t.equal(raft.role, 'follower');
    t.end();
  },
);

t.test(
  'a member that is stuck in a later term rejects a heartbeat, which makes the leader step down and adopt that term',
  (t) => {
    const stranded = solo({ preVote: true, checkQuorum: true, hardState: { term: 9, vote: 1n, commit: 0 } });
    stranded.step({ ...heartbeat, term: 1 });
    const [answer] = settle(stranded).sent;
    t.match(answer, { type: 'appendResponse', term: 9, rejected: true });
    const raft = leader({ checkQuorum: true });
    if (answer !== undefined) raft.step({ ...answer, from: 3n, to: 1n });
    t.match(raft.status(), { role: 'follower', term: 9 });
    t.end();
  },
);

t.test('9.6: a member that granted a pre-vote can then vote for that candidate and follow it as leader', (t) => {
  const raft = solo({ preVote: true, checkQuorum: true });
  raft.step({ ...ask, term: 1, lastIndex: 0, lastTerm: 0 });
  t.match(settle(raft).sent, [{ granted: true }]);
  raft.step({ ...ask, type: 'vote', term: 1, lastIndex: 0, lastTerm: 0 });
  t.match(settle(raft).sent, [{ type: 'voteResponse', granted: true }]);
  raft.step({
    type: 'append',
    from: 2n,
    to: 1n,
    term: 1,
    prevIndex: 0,
    prevTerm: 0,
    commit: 0,
    entries: [entry({ term: 1, index: 1 })],
  });
  t.match(raft.status(), { leader: 2n, lastIndex: 1 });
  t.end();
});

t.test('a pre-candidate that grants a pre-vote to a member with a lower ID ends its own campaign', (t) => {
  for (const [from, lastIndex, role] of [
    [1n, 1, 'follower'],
    [1n, 0, 'candidate'],
    [3n, 1, 'candidate'],
  ] as const) {
    const raft = solo({ id: 2n, preVote: true, entries: log(1) });
    raft.campaign();
    settle(raft);
    raft.step({ ...ask, from, to: 2n, lastIndex });
    raft.step({ type: 'preVoteResponse', from, to: 2n, term: 2, granted: true });
    t.equal(raft.role, role, `asked by member ${from}, whose log ends at ${lastIndex}`);
  }
  t.end();
});
