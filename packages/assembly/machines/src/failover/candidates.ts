/**
 * Reads which servers campaign as scheduler or controller manager. Only these two elections may end early, because
 * their leaders do nothing but fenced writes.
 */
import { builtinElections } from '@flotilla/api';
import { decodeUtf8, tolerateAsync } from '@flotilla/base';
import { type EtcdClient, type KeyRange, prefixRange } from '@flotilla/store-client';
import { replicaPrefixes } from '../spec.ts';

export interface Candidate {
  readonly election: string;
  /** The name of the machine that the candidate runs on. Undefined for a replica that was started by hand. */
  readonly server: string | undefined;
  readonly lease: bigint;
}

const electionsPrefix = '/flotilla/elections/';
/** The keys of the candidates in all elections. */
export const candidateKeys: KeyRange = prefixRange(electionsPrefix);

const identityPrefixes = new Map([
  [builtinElections.scheduler, replicaPrefixes.scheduler],
  [builtinElections.controllers, replicaPrefixes.controllers],
]);

/** Only this many standbys watch a leader, so that its idle CPU time does not grow with the cluster. */
const watchersPerLeader = 2;

/** Returns the candidates with a linearizable read. In each election, the leader comes first. */
export async function readCandidates(etcd: EtcdClient, signal: AbortSignal): Promise<readonly Candidate[]> {
  const { kvs } = await etcd.kv.range({ ...candidateKeys, sortTarget: 'create', sortOrder: 'ascend' }, { signal });
  return [...identityPrefixes].flatMap(([election, prefix]) =>
    kvs
      .filter(({ key }) => decodeUtf8(key).startsWith(`${electionsPrefix}${election}/`))
      .map(({ value, lease }) => {
        const identity = decodeUtf8(value);
        return { election, server: identity.startsWith(prefix) ? identity.slice(prefix.length) : undefined, lease };
      }),
  );
}

/**
 * Returns the leaders that the server `own` watches, each with its position among the watchers. The watchers are the
 * standbys that started last, because during an upgrade those run the newer version.
 */
export function serversToWatch(candidates: readonly Candidate[], own: string): ReadonlyMap<string, number> {
  const watched = [...identityPrefixes.keys()].flatMap((name) => {
    const [leader, ...rest] = candidates.filter(({ election }) => election === name).map(({ server }) => server);
    const standbys = rest.filter((server) => server !== undefined && server !== leader);
    const position = standbys.slice(-watchersPerLeader).indexOf(own);
    return leader === undefined || position < 0 ? [] : [[leader, position] as const];
  });
  return new Map(watched);
}

/** Revokes a lease, which ends its candidacy and invalidates its fence. A lease that is already gone is no error. */
export async function revokeCandidacy(etcd: EtcdClient, lease: bigint, signal: AbortSignal): Promise<void> {
  await tolerateAsync(['ETCD_LEASE_NOT_FOUND'], () => etcd.lease.revoke(lease, { signal, isRepeatable: true }));
}
