import t from 'tap';
import { createManualClock } from '@flotilla/base';
import { startTicking } from '@flotilla/brain';
import type { Raft } from '@flotilla/raft';

const tickMs = 100;
const electionTicks = 5;

/** A member without raft: only what counts its ticks. */
function startMember(role: 'leader' | 'follower') {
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
  const raft = { role, tick: () => void ticksAtMs.push(manual.monotonicMs()) };
  const ticking = startTicking({
    clock,
    raft: raft as unknown as Raft,
    tickMs,
    electionTicks,
    afterPoll: (callback) => callback(),
    onLateHeartbeats: () => undefined,
    onTick: () => undefined,
  });
  return { clock: manual, raft, ticking, ticksAtMs, delaysMs, wakeUps: () => wakeUps };
}

t.test('a follower that hears its leader is seldom woken by its own timer', async (t) => {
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
});

t.test('when heartbeats fail to come, the ticks of an election come at their time', async (t) => {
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
});

t.test('a new leader sends its heartbeats from its first tick on', async (t) => {
  const { clock, raft, ticking, ticksAtMs, delaysMs } = startMember('follower');
  await clock.advance(tickMs + 1);
  ticking.heard();
  // Longer than a tick after it has counted the last one.
  await clock.advance(2.5 * tickMs);
  raft.role = 'leader';
  ticking.leaderChanged();
  await clock.advance(2);
  t.equal(ticksAtMs.length, 3, 'what has passed is counted at once');
  await clock.advance(3 * tickMs);
  t.equal(ticksAtMs.length, 6);
  t.ok(Math.min(...delaysMs) > 0, 'Node warns of timers that lie behind');
  ticking.stop();
});
