/** Sets of completion indexes, as a job's status writes them: `1,3-5,7`. */

/** @param below indexes from this one on are left out: the job needs fewer by now. */
export function parseIndexes(text: string | undefined, below = Infinity): Set<number> {
  const indexes = new Set<number>();
  for (const part of (text ?? '').split(',').filter((one) => one !== '')) {
    const [first = 0, last = first] = part.split('-').map(Number);
    for (let index = first; index <= last && index < below; index++) indexes.add(index);
  }
  return indexes;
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
