/** Follows members as they catch up after healing, and finds those that make no progress. */

/** The facts about a member that this check needs. */
export interface Walker {
  readonly name: string;
  /** The last entry that it has applied; -1 while it does not run. */
  readonly appliedIndex: number;
  /** Whether the member waits for its operator, and so will not catch up. */
  readonly isLost: boolean;
}

interface Step {
  readonly appliedIndex: number;
  readonly atMs: number;
}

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
