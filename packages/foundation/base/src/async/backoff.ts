/** Implements exponential backoff with jitter for all retry loops. */
import type { Randomness } from '../randomness.ts';

export interface BackoffOptions {
  /** The first delay, in milliseconds. */
  readonly initialMs: number;
  /** The maximum delay, in milliseconds. */
  readonly maxMs: number;
  /** Multiplier applied after each attempt. Default: 2. */
  readonly factor?: number;
  /** The largest fraction by which a delay is randomly shortened, from 0 to 1. Default: 0.2. */
  readonly jitter?: number;
}

/** Produces increasing retry delays. Call `reset` after a success to start again from the first delay. */
export interface Backoff {
  /** Returns the next delay, in milliseconds. */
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
