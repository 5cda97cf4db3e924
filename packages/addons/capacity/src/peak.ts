/** Borg's estimator: rise at once, wait, then sink slowly towards the current usage. Right-sizing and reclamation differ only in pace. */

export interface Peak {
  readonly value: number;
  /** The value sinks from this time on. */
  readonly heldUntilMs: number;
}

export interface Pace {
  readonly waitMs: number;
  /** The time in which the distance to the usage halves. */
  readonly halfLifeMs: number;
}

export function nextPeak(peak: Peak | undefined, { usage, atMs }: { usage: number; atMs: number }, pace: Pace): Peak {
  if (!peak || usage >= peak.value) return { value: usage, heldUntilMs: atMs + pace.waitMs };
  if (atMs <= peak.heldUntilMs) return peak;
  // A time without samples is no evidence of low usage.
  const halvings = Math.min((atMs - peak.heldUntilMs) / pace.halfLifeMs, 0.25);
  return { value: usage + (peak.value - usage) * 2 ** -halvings, heldUntilMs: atMs };
}
