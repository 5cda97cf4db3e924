/** Exponential backoff with jitter, shared by everything that retries. */
import type { Randomness } from '../randomness.ts';

export interface BackoffOptions {
  /** First delay, milliseconds. */
  readonly initialMs: number;
  /** Upper bound of a delay, milliseconds. */
  readonly maxMs: number;
  /** Multiplier applied after each attempt. Default: 2. */
  readonly factor?: number;
  /** Fraction of a delay that is randomized, 0 to 1. Default: 0.2. */
  readonly jitter?: number;
}

/** A sequence of delays. Call `reset` after a success. */
export interface Backoff {
  /** The next delay, milliseconds. */
  nextMs(): number;
  reset(): void;
}

export function createBackoff(options: BackoffOptions, randomness: Randomness): Backoff {
  const { initialMs, maxMs, factor = 2, jitter = 0.2 } = options;
  let attempt = 0;
  return {
    nextMs() {
      const base = Math.min(maxMs, initialMs * factor ** attempt);
      attempt++;
      return base * (1 - jitter * randomness.next());
    },
    reset() {
      attempt = 0;
    },
  };
}
