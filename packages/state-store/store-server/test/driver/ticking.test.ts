/** Tests `startTicking`, which drives Raft's ticks from the clock with as few wakeups as possible. */
import t from 'tap';
import { createManualClock } from '@flotilla/base';
import { startTicking } from '@flotilla/store-server';
import type { Raft } from '@flotilla/raft';

const tickMs = 100;
const electionTicks = 5;

/** Starts ticking for a fake Raft core that only records the time of each tick. */
function startMember(role: 'leader' | 'follower', slowdown = 1, timeoutTicks = electionTicks) {
  const manual = createManualClock();
  let wakeUps = 0;
  const delaysMs: number[] = [];
  const clock: typeof manual = {
    ...manual,
    after(delayMs, callback) {
      delaysMs.push(delayMs);
      return manual.after(delayMs, () => {
        wakeUps++;
        callback();
      });
    },
  };
  const ticksAtMs: number[] = [];
  const suspectedMs: number[] = [];
  const raft = {
    role,
    leader: 1n,
    releaseLeader: () => void (raft.leader = 0n),
    heartbeatTicks: 0,
    tick: () => void ticksAtMs.push(manual.monotonicMs()),
    tickHeartbeat: () => void raft.heartbeatTicks++,
  };
  const ticking = startTicking({
    clock,
    raft: raft as unknown as Raft,
    tickMs,
    electionTicks: timeoutTicks,
    starvation: { slowdown: () => slowdown, suspect: (lateMs) => void suspectedMs.push(lateMs) },
    afterPoll: (callback) => callback(),
    onLateHeartbeats: () => undefined,
    onTick: () => undefined,
  });
  return { clock: manual, raft, ticking, ticksAtMs, delaysMs, suspectedMs, wakeUps: () => wakeUps };
}

t.test(
  'a follower that receives regular heartbeats counts every Raft tick without waking up on a timer for each one',
  async (t) => {
    const { clock, ticking, ticksAtMs, wakeUps } = startMember('follower');
    await clock.advance(tickMs - 10);
    for (let heartbeat = 0; heartbeat < 100; heartbeat++) {
      await clock.advance(tickMs);
      ticking.heard();
    }
    t.equal(ticksAtMs.length, 100, 'all ticks are counted');
    t.ok(wakeUps() <= 40, `${wakeUps()} times`);
    ticking.stop();
    t.equal(clock.pending, 0);
  },
);

t.test(
  "when the leader's heartbeats stop, a follower's Raft ticks are back on schedule before its election timeout is due",
  async (t) => {
    const { clock, ticking, ticksAtMs } = startMember('follower');
    for (let heartbeat = 0; heartbeat < 10; heartbeat++) {
      await clock.advance(tickMs + 1);
      ticking.heard();
    }
    const lastMs = clock.monotonicMs();
    const heard = ticksAtMs.length;
    await clock.advance(20 * tickMs);
    const silent = ticksAtMs.slice(heard).map((atMs) => atMs - lastMs);
    t.equal(silent.length, 20);
    for (const [i, atMs] of silent.entries()) {
      const number = i + 1;
      if (number >= electionTicks - 1) t.ok(atMs <= number * tickMs + 2, `tick ${number} after ${atMs} ms`);
    }
    ticking.stop();
  },
);

t.test(
  'a member that becomes leader immediately catches up on missed ticks, and then ticks at every interval',
  async (t) => {
    const { clock, raft, ticking, ticksAtMs, delaysMs } = startMember('follower');
    await clock.advance(tickMs + 1);
    ticking.heard();
    // Let more than one tick interval pass since the follower last counted its ticks.
    await clock.advance(2.5 * tickMs);
    raft.role = 'leader';
    ticking.leaderChanged();
    await clock.advance(2);
    t.equal(ticksAtMs.length, 3, 'what has passed is counted at once');
    await clock.advance(3 * tickMs);
    t.equal(ticksAtMs.length, 6);
    t.ok(Math.min(...delaysMs) > 0, 'Node warns of timers that lie behind');
    ticking.stop();
  },
);

t.test('a starved leader sends every heartbeat, but counts only a fraction of the ticks', async (t) => {
  const { clock, raft, ticking, ticksAtMs } = startMember('leader', 2);
  await clock.advance(20 * tickMs + 1);
  t.strictSame([ticksAtMs.length, raft.heartbeatTicks], [10, 10]);
  ticking.stop();
});

t.test('a leader that is starved the most sends a heartbeat at every third tick', async (t) => {
  const { clock, raft, ticking, ticksAtMs } = startMember('leader', 10, 10);
  await clock.advance(31 * tickMs + 1);
  t.strictSame([ticksAtMs.length, raft.heartbeatTicks], [3, 8]);
  ticking.stop();
});

t.test('a follower reports how late each heartbeat of one leader is', async (t) => {
  const { clock, ticking, suspectedMs } = startMember('follower');
  ticking.heard();
  await clock.advance(3 * tickMs);
  ticking.heard();
  t.equal(suspectedMs.at(-1), 2 * tickMs);
  ticking.leaderChanged();
  await clock.advance(3 * tickMs);
  ticking.heard();
  t.equal(suspectedMs.at(-1), -tickMs, 'the first heartbeat of a leader is never late');
  ticking.stop();
});

t.test('a starved follower gives up its leader for a candidate after the usual election timeout', async (t) => {
  const { clock, raft, ticking } = startMember('follower', 10);
  await clock.advance(2 * electionTicks * tickMs);
  ticking.heard();
  await clock.advance(electionTicks * tickMs - 1);
  ticking.askedToVote();
  t.equal(raft.leader, 1n);
  await clock.advance(1);
  t.equal(raft.leader, 1n, 'but not without a candidate');
  ticking.askedToVote();
  t.equal(raft.leader, 0n);
  ticking.stop();
});
