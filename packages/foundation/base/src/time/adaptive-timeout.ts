/**
 * A timeout that grows while responses are slow. On a starved machine every peer seems slow, and leaving one for another
 * only adds work. The timeout follows an average, so that a single slow response does not delay a failover.
 */

const usualTimesPerTimeout = 5;
const averagedResponses = 8;
const maxGrowth = 10;

export interface AdaptiveTimeout {
  /** Returns five times the usual response time, but at least `leastMs` and at most ten times that. */
  timeoutMs(): number;
  /** Records how long a successful response took. */
  note(tookMs: number): void;
}

export function createAdaptiveTimeout(leastMs: number): AdaptiveTimeout {
  let usualMs = 0;
  const timeoutMs = (): number => Math.min(Math.max(leastMs, usualTimesPerTimeout * usualMs), maxGrowth * leastMs);
  return {
    timeoutMs,
    note: (tookMs) => void (usualMs += (Math.min(tookMs, timeoutMs()) - usualMs) / averagedResponses),
  };
}
