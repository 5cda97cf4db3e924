/**
 * Handles values that are either an integer or a percentage, such as `maxSurge` and `maxUnavailable` (apimachinery
 * `util/intstr`).
 */

/** Returns the number in a percentage string such as `"25%"`, or undefined for any other value. */
export function parsePercent(value: number | string): number | undefined {
  const match = typeof value === 'string' ? /^([0-9]+)%$/u.exec(value) : null;
  return match ? Number(match[1]) : undefined;
}

/**
 * Resolves an integer, or a percentage of `total`. Throws on any other string, which validation would have rejected.
 */
export function scaledValue(
  value: number | string,
  { total, roundUp }: { readonly total: number; readonly roundUp: boolean },
): number {
  if (typeof value === 'number') return value;
  const percent = parsePercent(value);
  if (percent === undefined)
    throw new RangeError(`invalid value for IntOrString: invalid type: string is not a percentage: ${value}`);
  const exact = (percent * total) / 100;
  return roundUp ? Math.ceil(exact) : Math.floor(exact);
}
