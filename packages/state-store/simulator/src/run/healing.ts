/**
 * Computes the time limits for the liveness phase: one until the healed cluster serves requests, and one for each step
 * of progress until all members agree. Exceeding a limit means that the code has stalled.
 *
 * Serving needs only a majority, whose drives are fast in every plan. Agreement also needs the slowest drive, which may
 * take a second per sync. A member on such a drive needs 20 s just to start, and may need a hundred syncs to catch up
 * if it receives few entries at a time. So each step has a separate limit, measured in syncs. The number of steps is
 * finite, because the clients have stopped.
 */
import type { Drive } from '../disk/drive.ts';
import type { Plan } from '../plan/plan.ts';

interface HealingBounds {
  readonly servesWithinMs: number;
  /** A lagging member must apply a new entry within this many milliseconds. */
  readonly stepsWithinMs: number;
}

interface HealedDrives {
  readonly drives: readonly Pick<Drive, 'busyUntilMs' | 'longestSyncMs'>[];
  /** The simulated time at which all faults were healed. */
  readonly nowMs: number;
}

/**
 * The time allowed for everything except syncs and elections, such as reconnects, peer requests and retries, in
 * milliseconds.
 */
const recoveryMs = 10_000;
/** The number of consecutive failed elections that the time limits allow for. */
const elections = 20;

/**
 * The worst-case number of consecutive disk syncs that a member needs before it can apply a new entry. In the breakdown
 * below, each number is a count of syncs. The witness is a small file next to the log, and its mark records how far the
 * log is synced.
 *
 *     16  initializing a new data directory: witness 3, log 3, state 6, opening log and directory 4; or stopping (log,
 *         witness and state, 4) and restarting (at most 12: witness 1, state 1, repairing the log 2, opening it 2, and
 *         restarting it after a snapshot that was installed just before, 6)
 *      1  storing the leader's term, in log and witness in parallel
 *     14  a snapshot: receiving 1, announcing 1, its rows 1, its record 2, opening it 1, closing the old state 1; then
 *         restarting the log: the mark 1, a segment with witness and hard state 4, the mark 1, deleting old segments 1
 *      1  storing the entries after the snapshot
 *      8  two log segments that fill up in the meantime, 4 each
 */
const syncsOfAStep = 40;

/**
 * The number of catch-up steps that a cluster with membership changes may take, after all faults have healed, before it
 * must serve requests. Its majority may need a new member, which must initialize its data directory, install a
 * snapshot, and then follow the log.
 */
const stepsOfNewcomers = 3;

export function healingBounds(
  { settings, membership }: Pick<Plan, 'settings' | 'membership'>,
  { drives, nowMs }: HealedDrives,
): HealingBounds {
  const { heartbeatMs, electionTicks } = settings[0] as Plan['settings'][number];
  const withinMs = recoveryMs + elections * heartbeatMs * electionTicks;
  const neededMs = drives.map(
    ({ busyUntilMs, longestSyncMs }) => Math.max(0, busyUntilMs - nowMs) + syncsOfAStep * longestSyncMs,
  );
  const stepsWithinMs = withinMs + Math.max(...neededMs);
  return { servesWithinMs: membership ? stepsOfNewcomers * stepsWithinMs : withinMs, stepsWithinMs };
}

/** The facts about a member that `CatchingUp` needs in order to track its progress. */
interface Walker {
  readonly name: string;
  /** The index of the member's last applied entry, or -1 while the member is not running. */
  readonly appliedIndex: number;
  /** True if the member needs an operator and therefore will never catch up. */
  readonly isLost: boolean;
}

interface Step {
  readonly appliedIndex: number;
  readonly atMs: number;
}

/** Tracks the members as they catch up after all faults have healed, and detects a member that makes no progress. */
export class CatchingUp {
  readonly #walkers: readonly Walker[];
  readonly #stepsWithinMs: number;
  /**
   * The highest index that each member has applied, and when it got there. A restarted member counts as making progress
   * only once it passes that index.
   */
  readonly #furthest = new Map<Walker, Step>();

  constructor(walkers: readonly Walker[], options: { readonly stepsWithinMs: number }) {
    this.#walkers = walkers;
    this.#stepsWithinMs = options.stepsWithinMs;
  }

  /**
   * Returns the name of the first member that is behind `lastIndex` and has made no progress for too long, or
   * undefined. Call it frequently, because it also records each member's progress.
   */
  stuck({ lastIndex, nowMs }: { readonly lastIndex: number; readonly nowMs: number }): string | undefined {
    for (const walker of this.#walkers) {
      const { name, appliedIndex, isLost } = walker;
      const furthest = this.#furthest.get(walker);
      const isStep = furthest === undefined || appliedIndex > furthest.appliedIndex;
      if (isStep || appliedIndex === lastIndex) this.#furthest.set(walker, { appliedIndex, atMs: nowMs });
      else if (!isLost && nowMs - furthest.atMs > this.#stepsWithinMs) return name;
    }
    return undefined;
  }
}
