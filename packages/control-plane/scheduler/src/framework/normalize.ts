/** Provides the two common ways to normalize a plugin's raw scores to integers from 0 to 100. */
import { maxNodeScore } from './plugin.ts';

/** Returns the lowest and the highest score. NaN scores are ignored. */
export function findScoreBounds(scores: Float64Array): { readonly lowest: number; readonly highest: number } {
  let lowest = Infinity;
  let highest = -Infinity;
  for (let i = 0; i < scores.length; i++) {
    const score = scores[i] ?? NaN;
    if (score < lowest) lowest = score;
    if (score > highest) highest = score;
  }
  return { lowest, highest };
}

/**
 * Scales the scores in place so that the highest becomes 100 and the rest keep their proportion to it. If the highest
 * score is 0, nothing changes.
 */
export function normalizeProportional(scores: Float64Array): void {
  const { highest } = findScoreBounds(scores);
  if (highest <= 0) return;
  for (let i = 0; i < scores.length; i++) scores[i] = Math.trunc((maxNodeScore * (scores[i] ?? 0)) / highest);
}

/**
 * Scales and inverts the scores in place: 0 becomes 100 and the highest raw score becomes 0. Use it when a higher raw
 * score means a worse node.
 */
export function normalizeInverted(scores: Float64Array): void {
  normalizeProportional(scores);
  for (let i = 0; i < scores.length; i++) scores[i] = maxNodeScore - (scores[i] ?? 0);
}
