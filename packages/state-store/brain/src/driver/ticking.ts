/**
 * Ticks, counted against the monotonic clock. After a late timer (a stalled turn, a paused process) one poll phase
 * first delivers what the sockets hold; then the ticks that passed are counted: on a follower at most one short of the
 * election timeout, because the silence may be this process's own fault; on a leader all of them.
 *
 * An idle member wakes as rarely as possible. A follower that hears its leader counts ticks when a heartbeat arrives.
 * Its timer is set for the last tick before an election may begin. From then on the timer runs at each tick, so no
 * election is delayed. A heartbeat moves that moment but does not reset the timer, because a cancelled timer would
 * still wake the process.
 */
import type { Clock, Timer } from '@flotilla/base';
import type { Raft } from '@flotilla/raft';

export interface TickingOptions {
  readonly clock: Clock;
  readonly raft: Raft;
  readonly tickMs: number;
  readonly electionTicks: number;
  /** Runs `callback` after the event loop has polled the sockets. */
  readonly afterPoll: (callback: () => void) => void;
  /** Called when a leader's heartbeats leave more than two intervals after the ones before. */
  readonly onLateHeartbeats: () => void;
  /** While this returns true, raft gets no ticks. Default: it always gets them. */
  readonly isResting?: () => boolean;
  /** Called after ticks were counted. */
  readonly onTick: () => void;
}

export interface Ticking {
  /** A heartbeat has come, and is not yet known to raft. */
  heard(): void;
  /**
   * Call this when the leader changes or is lost. Each tick matters again then, above all for a new leader's
   * heartbeats.
   */
  leaderChanged(): void;
  stop(): void;
}

export function startTicking(options: TickingOptions): Ticking {
  const { clock, raft, tickMs, electionTicks, afterPoll, onTick, onLateHeartbeats } = options;
  let countedMs = clock.monotonicMs();
  /** The time of the last heartbeat that this member sent as leader. */
  let heartbeatMs: number | undefined;
  let timer: Timer | undefined;
  /** The time at which ticks must be counted next, even if heartbeats arrive before. */
  let dueMs = countedMs;
  let stopped = false;

  const count = (): void => {
    const nowMs = clock.monotonicMs();
    const passed = Math.floor((nowMs - countedMs) / tickMs);
    if (passed === 0) return;
    if (raft.role === 'leader' && heartbeatMs !== undefined && nowMs - heartbeatMs > 2 * tickMs) onLateHeartbeats();
    heartbeatMs = raft.role === 'leader' ? nowMs : undefined;
    countedMs += passed * tickMs;
    const due = raft.role === 'leader' ? passed : Math.min(passed, electionTicks - 1);
    if (options.isResting?.() !== true) for (let i = 0; i < due; i++) raft.tick();
    onTick();
  };
  const countAndWait = (): void => {
    // A heartbeat may have arrived during the poll phase, and started a new timer.
    if (stopped || timer) return;
    count();
    waitFor(1);
  };
  const waitFor = (ticks: number): void => {
    dueMs = countedMs + ticks * tickMs;
    timer ??= startTimer();
  };
  // A timer counts whole milliseconds, and may be one early. The due time may be in the past, because a follower counts
  // ticks when a heartbeat arrives.
  const startTimer = (): Timer => clock.after(Math.max(0, Math.ceil(dueMs - clock.monotonicMs())) + 1, ring);
  const ring = (): void => {
    timer = undefined;
    const lateMs = clock.monotonicMs() - dueMs;
    if (lateMs < 0) timer = startTimer();
    else if (lateMs < tickMs) countAndWait();
    else afterPoll(countAndWait);
  };
  waitFor(1);
  return {
    heard() {
      if (stopped || raft.role === 'leader') return;
      count();
      waitFor(electionTicks - 1);
    },
    leaderChanged() {
      if (stopped) return;
      timer?.cancel();
      timer = undefined;
      waitFor(1);
    },
    stop() {
      stopped = true;
      timer?.cancel();
    },
  };
}
