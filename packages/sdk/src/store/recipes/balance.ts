/** Spreads shards evenly over members, and moves as few as that allows. */

/**
 * Returns the shards of each member of `current`. Their numbers differ by at most one.
 * @param current what each live member has now. It may miss shards, or have one twice, if a coordinator was interrupted.
 */
export function balance(count: number, current: ReadonlyMap<string, readonly number[]>): Map<string, number[]> {
  const free = new Set(Array.from({ length: count }, (_, shard) => shard));
  // The remainder goes to the members that have the most, because they need not give it up.
  const members = [...current]
    .sort(([, a], [, b]) => b.length - a.length)
    .map(([id, had], rank) => {
      const quota = Math.floor(count / current.size) + (rank < count % current.size ? 1 : 0);
      const shards: number[] = [];
      for (const shard of had) if (shards.length < quota && free.delete(shard)) shards.push(shard);
      return { id, quota, shards };
    });
  const unowned = [...free];
  return new Map(
    members.map(({ id, quota, shards }) => [id, [...shards, ...unowned.splice(0, quota - shards.length)]]),
  );
}
