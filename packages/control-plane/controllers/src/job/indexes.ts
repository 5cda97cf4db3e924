/** Parses and formats sets of completion indexes in the notation of a Job's status, e.g. `1,3-5,7`. */

/** A range of completion indexes. Both ends are inclusive. */
export interface IndexRange {
  readonly first: number;
  readonly last: number;
}

/**
 * Parses a string such as `1,3-5,7` into ranges.
 * @param below only indexes below this number are returned, because the Job's `completions` may have been reduced
 */
export function parseRanges(text: string | undefined, below = Infinity): readonly IndexRange[] {
  return (text ?? '').split(',').flatMap((part) => {
    const [first = 0, last = first] = part.split('-').map(Number);
    return part === '' || first >= below ? [] : [{ first, last: Math.min(last, below - 1) }];
  });
}

/**
 * Parses a string such as `1,3-5,7` into a set of individual indexes. Use it only for a Job's status, because a range
 * in a spec can contain billions of indexes.
 */
export function parseIndexes(text: string | undefined, below = Infinity): Set<number> {
  const indexes = new Set<number>();
  for (const { first, last } of parseRanges(text, below)) {
    for (let index = first; index <= last; index++) indexes.add(index);
  }
  return indexes;
}

/** Counts the indexes that lie in one of the ranges. Both lists must be in increasing order. */
export function countWithin(ranges: readonly IndexRange[], indexes: readonly number[]): number {
  let position = 0;
  return indexes.filter((index) => {
    while ((ranges[position]?.last ?? Infinity) < index) position++;
    return (ranges[position]?.first ?? Infinity) <= index;
  }).length;
}

export function indexesText(indexes: Iterable<number>): string {
  const parts: string[] = [];
  let first: number | undefined;
  let last = -1;
  const close = (): void => {
    if (first === undefined) return;
    // Two consecutive indexes are written as `1,2`, not as a range.
    if (last - first === 0) parts.push(String(first));
    else if (last - first === 1) parts.push(String(first), String(last));
    else parts.push(`${first}-${last}`);
  };
  for (const index of [...indexes].sort((a, b) => a - b)) {
    if (first !== undefined && index === last + 1) {
      last = index;
      continue;
    }
    close();
    first = index;
    last = index;
  }
  close();
  return parts.join(',');
}
