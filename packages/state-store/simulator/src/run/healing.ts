/**
 * The time limits for a healed cluster: until it serves, and then for each step of progress until all members agree. A
 * longer time means that the code has stalled.
 *
 * To serve, it needs a majority, whose drives are fast in every mix. To agree, it needs its slowest drive too, and that
 * may take a second for a sync: a member on it is busy for 20 s before it has even started, and one that takes few
 * entries at a time catches up in a hundred syncs. So each step has its bound, in syncs; the steps come to an end,
 * because clients have ended.
 */
import type { Drive } from '../disk/drive.ts';
import type { Plan } from '../plan/plan.ts';

export interface HealingBounds {
  readonly servesWithinMs: number;
  /** A member that is behind must make progress within this time. */
  readonly stepsWithinMs: number;
}

export interface HealedDrives {
  readonly drives: readonly Pick<Drive, 'busyUntilMs' | 'longestSyncMs'>[];
  /** The time at which all faults healed. */
  readonly nowMs: number;
}

/** Time for everything except syncs and elections: connections, questions, retries. */
const recoveryMs = 10_000;
/** The number of elections that may fail in a row. */
const elections = 20;

/**
 * Syncs that follow each other, at the worst, until a member applies more than it ever had:
 *
 *     16  it begins its directory anew: witness 3, log 3, state 6, log and directory opened 4; or it was told to stop (log,
 *         witness and state, 4) and starts again (at most 12: witness 1, state 1, log repaired 2, opened 2, and restarted
 *         behind a snapshot that was installed just before, 6)
 *      1  the leader's term, in log and witness at once
 *     14  a snapshot: received 1 and announced 1; its rows 1, its record 2, opened 1, the old state closed 1; then the log
 *         behind it: the mark 1, a segment with witness and hard state 4, the mark 1, the old segments gone 1
 *      1  the entries behind the snapshot
 *      8  two segments of the log that are full on the way, 4 each
 */
const syncsOfAStep = 40;

/** When members change, a majority may need a newcomer. The newcomer begins its directory, is given a snapshot, and follows. */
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

/** The facts about a member that this check needs. */
export interface Walker {
  readonly name: string;
  /** Its last applied entry; -1 while it is not running. */
  readonly appliedIndex: number;
  /** Whether the member waits for its operator, and so will not catch up. */
  readonly isLost: boolean;
}

interface Step {
  readonly appliedIndex: number;
  readonly atMs: number;
}

/** Follows members as they catch up after healing, and finds those that make no progress. */
export class CatchingUp {
  readonly #walkers: readonly Walker[];
  readonly #stepsWithinMs: number;
  /**
   * The highest index that each member has applied, and when. A restarted member makes progress only when it passes
   * that index.
   */
  readonly #furthest = new Map<Walker, Step>();

  constructor(walkers: readonly Walker[], options: { readonly stepsWithinMs: number }) {
    this.#walkers = walkers;
    this.#stepsWithinMs = options.stepsWithinMs;
  }

  /** Finds the first member that is behind `lastIndex` and has made no progress for too long. Call this often. */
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
