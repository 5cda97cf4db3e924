/**
 * Parses the index lists of an Indexed Job, such as `1,3-5,7`. The indexes must be increasing, and less than the number
 * of completions.
 */

interface Interval {
  readonly first: number;
  readonly last: number;
}

/**
 * Parses one item of an index list, such as `7` or `3-5`.
 * @returns the interval, or an error message if the item is invalid
 */
function intervalOf(text: string, completions: number): Interval | string {
  const limits = text.split('-');
  if (limits.length > 2) {
    return `the fragment "${text}" violates the requirement that an index interval can have at most two parts separated by '-'`;
  }
  for (const limit of limits) {
    if (!/^\d+$/u.test(limit)) return `cannot convert string to integer for index: "${limit}"`;
    if (Number(limit) >= completions) return `too large index: "${limit}"`;
  }
  const [first = 0, last = first] = limits.map(Number);
  return limits.length === 2 && first >= last
    ? `non-increasing order, previous: ${first}, current: ${last}`
    : { first, last };
}

/**
 * Validates an index list such as `1,3-5,7`.
 * @returns the number of indexes in the list, or an error message if the list is invalid
 */
export function indexCount(text: string, completions: number): number | string {
  if (text === '') return 0;
  let previous = -1;
  let count = 0;
  for (const part of text.split(',')) {
    const interval = intervalOf(part, completions);
    if (typeof interval === 'string') return interval;
    const { first, last } = interval;
    if (first <= previous) return `non-increasing order, previous: ${previous}, current: ${first}`;
    count += last - first + 1;
    previous = last;
  }
  return count;
}

/**
 * Finds the first index that two index lists have in common. Malformed items are ignored.
 * @returns the index, or undefined if the lists do not overlap
 */
export function firstCommonIndex(lists: readonly [string, string], completions: number): number | undefined {
  const [left = [], right = []] = lists.map((text) =>
    text
      .split(',')
      .map((part) => intervalOf(part, completions))
      .filter((interval) => typeof interval !== 'string'),
  );
  let position = 0;
  for (const { first, last } of left) {
    while ((right[position]?.last ?? Infinity) < first) position++;
    const other = right[position];
    if (other && other.first <= last) return Math.max(first, other.first);
  }
  return undefined;
}
