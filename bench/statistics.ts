/**
 * Summary statistics for benchmarks. Only the median, minimum and maximum are computed, because there are too few
 * samples, and they are too noisy, for anything more precise.
 */

export interface Summary {
  readonly median: number;
  readonly min: number;
  readonly max: number;
}

/** Returns the median, minimum and maximum of `samples`, which must not be empty. */
export function summarizeSamples(samples: readonly number[]): Summary {
  const sorted = [...samples].sort((a, b) => a - b);
  const at = (index: number): number => sorted[index] ?? NaN;
  const middle = (sorted.length - 1) / 2;
  return { median: (at(Math.floor(middle)) + at(Math.ceil(middle))) / 2, min: at(0), max: at(sorted.length - 1) };
}

/**
 * Divides each of Flotilla's samples by the compared system's sample from the same round. The samples must have been
 * taken in alternating rounds (A B A B …).
 */
export function pairwiseRatios(ours: readonly number[], peers: readonly number[]): readonly number[] {
  return ours.slice(0, peers.length).map((own, i) => own / (peers[i] ?? NaN));
}
