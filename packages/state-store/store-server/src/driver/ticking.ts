/**
 * Drives Raft's ticks from the monotonic clock. When the timer fires late (the event loop stalled or the process was
 * paused), pending socket input is delivered first, and the missed ticks follow. A leader gets all missed ticks. A
 * follower gets at most one tick less than the election timeout, because the leader's silence may be this process's own
 * fault.
 *
 * An idle member wakes as rarely as possible. A follower in contact with its leader counts ticks only when a heartbeat
 * arrives. Its timer is set for the last tick before an election may begin, and from then on fires on every tick, so
 * that no election is delayed. A heartbeat postpones that deadline but does not reset the timer, because a canceled
 * timer would still wake the process.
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
  stop(): void;
}

export function startTicking(options: TickingOptions): Ticking {
  const { clock, raft, tickMs, electionTicks, afterPoll, onTick, onLateHeartbeats } = options;
  let countedMs = clock.monotonicMs();
  /** The time of the last heartbeat that this member sent as leader. */
  let heartbeatMs: number | undefined;
  let timer: Timer | undefined;
  /** The monotonic time by which ticks must next be counted, unless a heartbeat postpones it. */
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
  // Add 1 ms because timers have millisecond precision and may fire 1 ms early. Clamp to 0 because the due time may
  // already be in the past: a follower counts ticks only when a heartbeat arrives.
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
