/**
 * Types for the writes that the API servers acknowledged during a chaos run, and pure functions that check those
 * writes.
 */

/** A key that a writer added to its ConfigMap. */
export interface Write {
  readonly configMap: string;
  readonly key: string;
  readonly revision: number;
  /** The time at which the write was acknowledged, from `performance.now()`. */
  readonly atMs: number;
}

/**
 * One leader's term in the election that the test runs. `fence` is the term's fencing token: the create revision of the
 * leader's election key.
 */
export interface Term {
  readonly fence: number;
  readonly electedRevision: number;
  readonly atMs: number;
  /** The revision of the leader's last acknowledged write. */
  lastWrite: number;
}

/**
 * Returns a violation for each acknowledged write that is missing, or that shares its revision with another write.
 * @param stored the keys that each ConfigMap has now
 */
export function lostWrites(
  writes: readonly Write[],
  stored: ReadonlyMap<string, ReadonlySet<string>>,
): readonly string[] {
  const seen = new Set<number>();
  return writes.flatMap(({ configMap, key, revision }) => {
    const isRepeated = seen.has(revision);
    seen.add(revision);
    if (isRepeated) return [`two writes were acknowledged with revision ${revision}`];
    return stored.get(configMap)?.has(key) === true
      ? []
      : [`${configMap} lacks ${key}, acknowledged with revision ${revision}`];
  });
}

export function deposedWrites(terms: readonly Term[]): readonly string[] {
  return terms.flatMap(({ fence, lastWrite }) => {
    const successor = terms.find((other) => other.fence > fence && other.electedRevision < lastWrite);
    return successor
      ? [`leader ${fence} wrote at ${lastWrite}, after ${successor.fence} was elected at ${successor.electedRevision}`]
      : [];
  });
}
