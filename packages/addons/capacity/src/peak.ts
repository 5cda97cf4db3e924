/**
 * Implements Borg's peak usage estimator. The estimate rises immediately to a higher usage, stays there for a while,
 * and then decays slowly toward the current usage. Right-sizing and reclamation both use it, with different time
 * constants.
 */

export interface Peak {
  readonly value: number;
  /** The time until which `value` stays constant. After that, it decays toward the current usage. */
  readonly heldUntilMs: number;
}

export interface Pace {
  readonly waitMs: number;
  /**
   * The time in which the gap between the peak estimate and the current usage halves, once the estimate is decaying.
   */
  readonly halfLifeMs: number;
}

export function nextPeak(peak: Peak | undefined, { usage, atMs }: { usage: number; atMs: number }, pace: Pace): Peak {
  if (!peak || usage >= peak.value) return { value: usage, heldUntilMs: atMs + pace.waitMs };
  if (atMs <= peak.heldUntilMs) return peak;
  // Limit the decay in one step to a quarter of a half-life, because a long gap between samples is not evidence that
  // usage was low.
  const halvings = Math.min((atMs - peak.heldUntilMs) / pace.halfLifeMs, 0.25);
  return { value: usage + (peak.value - usage) * 2 ** -halvings, heldUntilMs: atMs };
}
