/**
 * Ranges that give the minimum and maximum of a size or a cost. Arithmetic on ranges saturates at `unbounded`, which
 * means "unknown".
 */

export interface Range {
  readonly min: number;
  readonly max: number;
}

/**
 * The bound that stands for an unknown size or cost. It is 2^64 because Kubernetes computes costs as 64-bit integers.
 */
export const unbounded = 2 ** 64;

export const exactly = (value: number): Range => ({ min: value, max: value });
export const nothing = exactly(0);
export const unknown: Range = { min: 0, max: unbounded };

const capped = (value: number): number => Math.min(value, unbounded);

export function sumRanges(...ranges: readonly Range[]): Range {
  return ranges.reduce((a, b) => ({ min: capped(a.min + b.min), max: capped(a.max + b.max) }), nothing);
}

export function multiplyRanges(a: Range, b: Range): Range {
  return { min: capped(a.min * b.min), max: capped(a.max * b.max) };
}

/** Multiplies both bounds of a range by `factor` and rounds them up. */
export function scaleRange({ min, max }: Range, factor: number): Range {
  return { min: capped(Math.ceil(min * factor)), max: capped(Math.ceil(max * factor)) };
}

export function unionRanges(a: Range, b: Range): Range {
  return { min: Math.min(a.min, b.min), max: Math.max(a.max, b.max) };
}
