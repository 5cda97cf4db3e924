/** The two usual ways to bring raw scores to 0 … 100, in whole numbers. */
import { maxNodeScore } from './plugin.ts';

/** Scores that are NaN are left out. */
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

/** The highest raw score becomes 100, the others in proportion; all stay 0 when the highest is 0. */
export function normalizeProportional(scores: Float64Array): void {
  const { highest } = findScoreBounds(scores);
  if (highest <= 0) return;
  for (let i = 0; i < scores.length; i++) scores[i] = Math.trunc((maxNodeScore * (scores[i] ?? 0)) / highest);
}

/** Zero becomes 100 and the highest raw score 0: for scores that count a node's disadvantages. */
export function normalizeInverted(scores: Float64Array): void {
  normalizeProportional(scores);
  for (let i = 0; i < scores.length; i++) scores[i] = maxNodeScore - (scores[i] ?? 0);
}
