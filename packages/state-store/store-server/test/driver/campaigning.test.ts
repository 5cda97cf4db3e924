/** Tests when each member starts an election if no leader is known. */
import t from 'tap';
import { Campaigning } from '@flotilla/store-server';
import { createManualClock, seededRandomness } from '@flotilla/base';
import { type Message, type NodeId, createRaft, noNode } from '@flotilla/raft';

const voters = [1n, 2n, 3n];

/** Creates a voter that has just started and can reach the given members. */
function start(id: NodeId, reachable: readonly NodeId[], slowdown = 1) {
  const clock = createManualClock();
  const randomness = seededRandomness(Number(id));
  const config = { voters, votersOutgoing: [], learners: [] };
  const raft = createRaft({ id, config, electionTimeoutTicks: 10, random: () => randomness.next() });
  const connected = (other: NodeId): boolean => reachable.includes(other);
  const disk = { isWriting: false };
  const campaigning = new Campaigning({
    raft,
    clock,
    randomness,
    connected,
    lastWriteMs: () => 0,
    isWriting: () => disk.isWriting,
    slowdown: () => slowdown,
    schedule: () => undefined,
  });
  campaigning.consider();
  return {
    raft,
    campaigning,
    disk,
    /** Advances the clock by `ms`, and returns whether the voter has requested pre-votes since the previous call. */
    async asksAfter(ms: number): Promise<boolean> {
      await clock.advance(ms);
      return raft.ready()?.messages.some(({ type }) => type === 'preVote') ?? false;
    },
  };
}

t.test('without a leader, reachable voters request pre-votes at staggered times, lowest id first', async (t) => {
  const [first, second, third] = [start(1n, [2n, 3n]), start(2n, [1n, 3n]), start(3n, [1n, 2n])];
  t.equal(await first.asksAfter(4), false, 'a little time for the others to see what it has seen');
  t.equal(await first.asksAfter(4), true);
  t.equal(await second.asksAfter(19), false);
  t.equal(await second.asksAfter(4), true);
  t.equal(await third.asksAfter(34), false);
  t.equal(await third.asksAfter(4), true);
  t.equal(await start(3n, [2n]).asksAfter(19), false, 'nobody waits for one that is not there');
  t.equal(await start(3n, [2n]).asksAfter(23), true);
});

t.test('a voter that cannot reach a majority does not campaign', async (t) => {
  t.equal(await start(1n, []).asksAfter(10_000), false);
});

t.test('without pre-vote, a voter that cannot reach a majority backs off like any other candidate', async (t) => {
  const clock = createManualClock();
  const randomness = seededRandomness(1);
  const config = { voters, votersOutgoing: [], learners: [] };
  const raft = createRaft({ id: 1n, config, electionTimeoutTicks: 5, preVote: false, random: () => randomness.next() });
  const turn = (): void => {
    for (let ready = raft.ready(); ready; ready = raft.ready()) if (ready.mustSync) raft.synced(ready);
    campaigning.consider();
  };
  const idle = { connected: () => false, lastWriteMs: () => 0, isWriting: () => false };
  const campaigning = new Campaigning({ raft, clock, randomness, ...idle, schedule: turn });
  clock.every(20, () => {
    if (!campaigning.isBackingOff) raft.tick();
    turn();
  });
  await clock.advance(10_000);
  const earlier = raft.term;
  await clock.advance(20_000);
  const terms = raft.term - earlier;
  t.ok(terms >= 4 && terms <= 10, `it began ${terms} terms in 20 s`);
});

t.test('a voter campaigns again if no leader was elected, until Campaigning is stopped', async (t) => {
  const one = start(1n, [2n]);
  t.equal(await one.asksAfter(8), true);
  t.equal(await one.asksAfter(55), true);
  one.campaigning.stop();
  t.equal(await one.asksAfter(10_000), false);
});

t.test("a voter cancels its scheduled campaign when it receives a leader's heartbeat", async (t) => {
  const member = start(2n, [1n, 3n]);
  member.raft.step({ type: 'heartbeat', from: 1n, to: 2n, term: 1, commit: 0, round: 0 });
  t.equal(await member.asksAfter(10_000), false);
});

t.test('a voter does not campaign until its vote for another member has been written to disk', async (t) => {
  const voter = start(2n, [1n, 3n]);
  voter.raft.step({ type: 'vote', from: 1n, to: 2n, term: 1, lastIndex: 0, lastTerm: 0, transfer: false });
  voter.disk.isWriting = true;
  t.equal(await voter.asksAfter(10_000), false);
  voter.disk.isWriting = false;
  t.equal(await voter.asksAfter(100), true, 'the voter campaigns if the other member has not won');
});

t.test('a write in progress does not delay a campaign if no other election has begun', async (t) => {
  const voter = start(1n, [2n, 3n]);
  voter.disk.isWriting = true;
  t.equal(await voter.asksAfter(8), true);
});

t.test('a backoff counts from the latest term, so that a rival that cannot win does not starve a voter', async (t) => {
  const voter = start(2n, [1n, 3n]);
  const seeTerm = (term: number): void => {
    voter.raft.step({ type: 'vote', from: 1n, to: 2n, term, lastIndex: 0, lastTerm: 0, transfer: false });
    voter.campaigning.consider();
  };
  for (let term = 1; term <= 20; term++) {
    seeTerm(term);
    await voter.asksAfter(1000);
  }
  await voter.asksAfter(10_000);
  seeTerm(21);
  await voter.asksAfter(500);
  seeTerm(22);
  t.equal(await voter.asksAfter(2000), false);
  t.equal(await voter.asksAfter(2500), true, 'the longest backoff has passed');
});

/**
 * Simulates three voters whose disk syncs take the given times, driven as in a real member.
 * @returns the seconds until all know a leader, or Infinity after a minute
 */
async function secondsToElect(syncMs: readonly number[], seed: number): Promise<number> {
  const clock = createManualClock(0, () => Promise.resolve());
  const members = voters.map((id, i) => {
    const randomness = seededRandomness(10 * seed + i);
    const config = { voters, votersOutgoing: [], learners: [] };
    const raft = createRaft({
      id,
      config,
      electionTimeoutTicks: 5,
      preVote: true,
      checkQuorum: true,
      random: () => randomness.next(),
    });
    const lastWriteMs = (): number => syncMs[i] ?? 0;
    let isWriting = false;
    const turn = (): void => {
      for (let ready = raft.ready(); ready; ready = raft.ready()) {
        const written = ready;
        send(ready.messages);
        if (!ready.mustSync) continue;
        isWriting = true;
        clock.after(lastWriteMs(), () => {
          isWriting = false;
          raft.synced(written);
          send(written.messagesAfterSync);
          turn();
        });
      }
      campaigning.consider();
    };
    const campaigning = new Campaigning({
      raft,
      clock,
      randomness,
      connected: () => true,
      lastWriteMs,
      isWriting: () => isWriting,
      schedule: turn,
    });
    clock.every(200, () => {
      if (!campaigning.isBackingOff) raft.tick();
      turn();
    });
    return { raft, turn };
  });
  function send(messages: readonly Message[]): void {
    for (const message of messages) {
      const receiver = members[Number(message.to) - 1];
      clock.after(1, () => {
        receiver?.raft.step(message);
        receiver?.turn();
      });
    }
  }
  while (members.some(({ raft }) => raft.leader === noNode) && clock.monotonicMs() < 60_000) await clock.advance(100);
  return clock.monotonicMs() < 60_000 ? clock.monotonicMs() / 1000 : Infinity;
}

for (const [syncMs, boundSeconds] of [
  [[1, 1, 1], 1],
  [[500, 500, 500], 5],
  [[1, 500, 500], 5],
  [[1500, 1500, 1500], 15],
] as const) {
  t.test(`voters whose disk syncs take ${syncMs.join(', ')} ms elect a leader within ${boundSeconds} s`, async (t) => {
    for (let seed = 1; seed <= 10; seed++) {
      const seconds = await secondsToElect(syncMs, seed);
      t.ok(seconds <= boundSeconds, `seed ${seed}: ${seconds} s`);
    }
  });
}

t.test('a starved voter leaves more time to the election of a new term', async (t) => {
  const { raft, campaigning, asksAfter } = start(1n, [2n, 3n], 10);
  raft.step({ type: 'vote', from: 2n, to: 1n, term: 1, lastIndex: 0, lastTerm: 0, transfer: false });
  campaigning.consider();
  t.equal(await asksAfter(3700), false);
  t.equal(await asksAfter(100), true);
});
