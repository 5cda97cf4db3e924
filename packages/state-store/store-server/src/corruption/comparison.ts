/**
 * Pure functions that compare the state hashes of several members and decide which members are corrupt, by etcd's
 * rules. The hashes are fetched in `corruption-checks.ts`.
 */
import type { NodeId } from '@flotilla/raft';
import type { MemberHash } from './member-hash.ts';

export interface PeerHash {
  readonly id: NodeId;
  readonly hash: MemberHash;
}

/** Whether two hashes cover the same revisions and still differ. */
export function hashesContradict(a: MemberHash, b: MemberHash): boolean {
  return a.revision === b.revision && a.compactRevision === b.compactRevision && a.hash !== b.hash;
}

/**
 * The leader hashes its data (`before`), collects the peers' hashes, confirms that it still leads, and hashes its data
 * again (`after`). This function returns the members that it then considers damaged:
 * - the leader itself, if its two hashes cover the same revisions but differ;
 * - a peer whose current or compacted revision is higher than the leader's in `after`;
 * - a peer whose hash covers the same revisions as `before` but differs from it.
 */
export function findDamagedMembers(
  self: NodeId,
  {
    before,
    after,
    peers,
  }: { readonly before: MemberHash; readonly after: MemberHash; readonly peers: readonly PeerHash[] },
): readonly NodeId[] {
  const found = peers.filter(
    ({ hash }) =>
      hash.currentRevision > after.currentRevision ||
      hash.compactRevision > after.compactRevision ||
      hashesContradict(hash, before),
  );
  const ids = found.map(({ id }) => id);
  return hashesContradict(before, after) ? [self, ...ids] : ids;
}

/**
 * Returns the members whose hash differs from the hash shared by a majority of all members. Returns `undecided` if the
 * hashes differ and no hash has a majority.
 */
export function findMinorityMembers(hashes: readonly PeerHash[], memberCount: number): readonly NodeId[] | 'undecided' {
  const holders = new Map<number, NodeId[]>();
  for (const { id, hash } of hashes) holders.set(hash.hash, [...(holders.get(hash.hash) ?? []), id]);
  if (holders.size <= 1) return [];
  const groups = [...holders.values()];
  const majority = groups.find((ids) => ids.length * 2 > memberCount);
  return majority ? groups.filter((ids) => ids !== majority).flat() : 'undecided';
}
