/**
 * Drives Raft's ticks from the monotonic clock. When the timer fires late (the event loop stalled or the process was
 * paused), pending socket input is delivered first, and the missed ticks follow. A leader gets all missed ticks. A
 * follower gets at most one tick less than the election timeout, because the leader's silence may be this process's own
 * fault. While the process is starved, only a fraction of the ticks counts toward the election timeout. That delays the
 * member's own campaign, but not its vote.
 *
 * An idle member wakes as rarely as possible. A follower in contact with its leader counts ticks only when a heartbeat
 * arrives. Its timer is set for the last tick before an election may begin, and from then on fires on every tick, so
 * that no election is delayed. A heartbeat postpones that deadline but does not reset the timer, because a canceled
 * timer would still wake the process.
 */
import type { Clock, Timer } from '@flotilla/base';
import type { Raft } from '@flotilla/raft';
import type { Starvation } from './starvation.ts';

/** Maximum number of ticks between two wakeups of a starved leader. */
const maxStarvedTicks = 3;

export interface TickingOptions {
  readonly clock: Clock;
  readonly raft: Raft;
  readonly tickMs: number;
  readonly electionTicks: number;
  readonly starvation: Pick<Starvation, 'slowdown' | 'suspect'>;
  /** Runs `callback` after the event loop has polled the sockets. */
  readonly afterPoll: (callback: () => void) => void;
  /** Called when a leader sends its heartbeats more than two heartbeat intervals after the previous ones. */
  readonly onLateHeartbeats: () => void;
  /** While this returns true, Raft receives no ticks. Default: Raft always receives ticks. */
  readonly isResting?: () => boolean;
  /** Called after ticks were counted. */
  readonly onTick: () => void;
}

export interface Ticking {
  /**
   * Call this when a heartbeat arrives, before passing it to Raft. It counts the elapsed ticks and postpones the next
   * wakeup.
   */
  heard(): void;
  /**
   * Call this when the leader changes or is lost. The timer then fires on every tick again, which a new leader needs
   * for its heartbeats.
   */
  leaderChanged(): void;
  /**
   * Call this before passing a vote request to Raft. A starved follower gives up a leader that has been silent for the
   * usual election timeout, because the candidate has missed that leader too.
   */
  askedToVote(): void;
  stop(): void;
}

export function startTicking(options: TickingOptions): Ticking {
  const { clock, raft, tickMs, electionTicks, starvation, afterPoll, onTick, onLateHeartbeats } = options;
  let countedMs = clock.monotonicMs();
  /** The time of the last heartbeat that this member sent as leader. */
  let heartbeatMs: number | undefined;
  let timer: Timer | undefined;
  /** The monotonic time by which ticks must next be counted, unless a heartbeat postpones it. */
  let dueMs = countedMs;
  /** The time of the last heartbeat from the current leader. */
  let heardMs: number | undefined;
  let leaderChangedMs = countedMs;
  /** The fraction of a tick that has passed at a starved member's slower pace. */
  let partialTick = 0;
  let stopped = false;

  const tickUsually = (passed: number): void => {
    const due = raft.role === 'leader' ? passed : Math.min(passed, electionTicks - 1);
    for (let i = 0; i < due; i++) raft.tick();
  };
  // A starved leader is limited like a follower, or it would check its quorum twice without a chance of a response.
  const tickSlowly = (passed: number): void => {
    partialTick += passed / starvation.slowdown();
    const due = Math.min(Math.floor(partialTick), electionTicks - 1);
    partialTick %= 1;
    for (let i = 0; i < due; i++) raft.tick();
    if (due === 0) raft.tickHeartbeat();
  };
  const count = (): void => {
    const nowMs = clock.monotonicMs();
    const passed = Math.floor((nowMs - countedMs) / tickMs);
    if (passed === 0) return;
    if (raft.role === 'leader' && heartbeatMs !== undefined && nowMs - heartbeatMs > 2 * tickMs) onLateHeartbeats();
    heartbeatMs = raft.role === 'leader' ? nowMs : undefined;
    countedMs += passed * tickMs;
    const tick = starvation.slowdown() > 1 ? tickSlowly : tickUsually;
    if (options.isResting?.() !== true) tick(passed);
    onTick();
  };
  const countAndWait = (): void => {
    // A heartbeat may have arrived during the poll phase, and started a new timer.
    if (stopped || timer) return;
    count();
    // A starved member saves CPU time by waking at every second or third tick, since it stalls for that long anyway.
    waitFor(Math.max(1, Math.floor(Math.min(starvation.slowdown() / 2, electionTicks / 3, maxStarvedTicks))));
  };
  const waitFor = (ticks: number): void => {
    dueMs = countedMs + ticks * tickMs;
    timer ??= startTimer();
  };
  // Add 1 ms because timers have millisecond precision and may fire 1 ms early. Clamp to 0 because the due time may
  // already be in the past: a follower counts ticks only when a heartbeat arrives.
  const startTimer = (): Timer => clock.after(Math.max(0, Math.ceil(dueMs - clock.monotonicMs())) + 1, ring);
  const ring = (): void => {
    timer = undefined;
    const lateMs = clock.monotonicMs() - dueMs;
    starvation.suspect(lateMs);
    if (lateMs < 0) timer = startTimer();
    else if (lateMs < tickMs) countAndWait();
    else afterPoll(countAndWait);
  };
  waitFor(1);
  return {
    heard() {
      if (stopped || raft.role === 'leader') return;
      const nowMs = clock.monotonicMs();
      starvation.suspect(nowMs - (heardMs ?? nowMs) - tickMs);
      heardMs = nowMs;
      count();
      waitFor(electionTicks - 1);
    },
    leaderChanged() {
      if (stopped) return;
      heardMs = undefined;
      leaderChangedMs = clock.monotonicMs();
      timer?.cancel();
      timer = undefined;
      waitFor(1);
    },
    askedToVote() {
      const silentMs = clock.monotonicMs() - (heardMs ?? leaderChangedMs);
      if (starvation.slowdown() > 1 && silentMs >= electionTicks * tickMs) raft.releaseLeader(raft.leader);
    },
    stop() {
      stopped = true;
      timer?.cancel();
    },
  };
}
