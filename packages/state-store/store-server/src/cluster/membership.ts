/**
 * Builds the member list from `--initial-cluster`, and derives the member and cluster ids as etcd does, so
 * `etcdctl member list` shows the same ids as for an etcd with the same flags. This list is only the starting point:
 * once a member runs, its replicated state defines the membership.
 */
import { createHash } from 'node:crypto';
import { assert } from '@flotilla/base';
import { encodeConfig } from '@flotilla/raft';
import type { InitialMembership } from '@flotilla/mvcc';
import { urlProblem } from './urls.ts';

export interface ClusterMember {
  readonly id: bigint;
  readonly name: string;
  /** The member's peer URLs, sorted. */
  readonly peerUrls: readonly string[];
  readonly isLearner: boolean;
}

export interface Membership {
  readonly clusterId: bigint;
  /** The members, sorted by id, as known at startup before the replicated state is available. */
  readonly members: readonly ClusterMember[];
  readonly self: ClusterMember;
  /** True if `members` are the founding members of a new cluster; false if this member joined a running cluster. */
  readonly isInitial: boolean;
}

/**
 * Parses `name=url` pairs into a map from name to URLs. A name is repeated for each of its URLs. Adds errors to
 * `problems`.
 */
export function parseInitialCluster(
  text: string,
  problems: string[],
  flag = 'initial-cluster',
): ReadonlyMap<string, readonly string[]> {
  const urlsByName = new Map<string, string[]>();
  for (const pair of text.split(',').filter((part) => part !== '')) {
    const cut = pair.indexOf('=');
    const name = pair.slice(0, cut);
    const url = pair.slice(cut + 1);
    const problem = cut < 1 ? `"${pair}" is not name=url` : urlProblem(url);
    if (problem !== undefined) problems.push(`--${flag}: ${problem}`);
    else urlsByName.set(name, [...(urlsByName.get(name) ?? []), url]);
  }
  return urlsByName;
}

/** Returns a member's id: the first 8 bytes of the SHA-1 hash of its sorted peer URLs and the cluster token. */
export function deriveMemberId(peerUrls: readonly string[], token: string): bigint {
  const hash = createHash('sha1');
  hash.update([...peerUrls].sort().join(''));
  hash.update(token);
  return hash.digest().readBigUInt64BE(0);
}

/**
 * Returns the id of a member that is added to a running cluster. The Unix time of the addition, in seconds, is hashed
 * in place of the cluster token.
 */
export function addedMemberId(peerUrls: readonly string[], wallMs: number): bigint {
  return deriveMemberId(peerUrls, String(Math.floor(wallMs / 1000)));
}

/** Returns a cluster's id: the first 8 bytes of the SHA-1 hash of the sorted member ids. */
export function clusterIdOf(ids: readonly bigint[]): bigint {
  const bytes = Buffer.alloc(8 * ids.length);
  for (const [i, id] of [...ids].sort(byId).entries()) bytes.writeBigUInt64BE(id, 8 * i);
  return createHash('sha1').update(bytes).digest().readBigUInt64BE(0);
}

export function byId(a: bigint, b: bigint): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

/** Builds the membership of a new cluster from the parsed `--initial-cluster` flag, which must list `name`. */
export function buildMembership(options: {
  readonly name: string;
  readonly initialCluster: ReadonlyMap<string, readonly string[]>;
  readonly token: string;
}): Membership {
  const members = [...options.initialCluster]
    .map(([name, urls]) => ({
      id: deriveMemberId(urls, options.token),
      name,
      peerUrls: [...urls].sort(),
      isLearner: false,
    }))
    .sort((a, b) => byId(a.id, b.id));
  const self = members.find((member) => member.name === options.name);
  assert(self !== undefined, 'the initial cluster lists this member');
  return { clusterId: clusterIdOf(members.map((member) => member.id)), members, self, isInitial: true };
}

/**
 * Returns the members and Raft configuration with which a new store is initialized. Returns undefined for a member that
 * joins a running cluster, because it receives them in a snapshot.
 */
export function toInitialMembership({ isInitial, members }: Membership): InitialMembership | undefined {
  if (!isInitial) return undefined;
  const voters = members.map(({ id }) => id);
  return { members, config: encodeConfig({ voters, votersOutgoing: [], learners: [] }) };
}
