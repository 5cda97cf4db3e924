/**
 * Bounds what candidates keep in the store. These keys are no API objects, so no ResourceQuota counts them.
 *
 * The numbers are per user. The ServiceAccounts of a namespace count as one user.
 */
import { type EtcdClient, prefixRange } from '@flotilla/etcd-client';
import { RpcError, StatusCode } from '@flotilla/wire';
import { decodeStoreKey } from '../cache/store-watch.ts';
import { electionPrefix, electionsPrefix, lastWinnersPrefix, parseCandidateKey } from './keys.ts';
import { limitedName } from '../request/user.ts';

/** A longer TTL is shortened, and the response says so. */
export const maxTtlSeconds = 3600;
/** The maximum number of a user's leases, and also of the user's candidacies. */
export const maxPerUser = 256;
const valueMaxBytes = 4096;
/** The number of elections without candidates whose last winner is remembered. */
const maxVacantRecords = 1024;
const parallelDeletions = 512;

/**
 * Returns the key prefix that covers all identities that share a limit with this one.
 * @param prefixOf returns the prefix of one identity's keys, which ends with a slash
 */
export function sharedPrefix(identity: string, prefixOf: (identity: string) => string): string {
  const shared = limitedName(identity);
  return shared === identity ? prefixOf(identity) : prefixOf(shared).slice(0, -1);
}

export function tooMany(what: 'leases' | 'candidacies', identity: string): RpcError {
  return new RpcError(
    StatusCode.RESOURCE_EXHAUSTED,
    `flotilla: ${JSON.stringify(identity)} may have at most ${maxPerUser} ${what}, and the ServiceAccounts of a namespace ` +
      'share that limit: revoke a lease, or wait until one expires',
  );
}

/** @throws RpcError INVALID_ARGUMENT if a candidate's value is too large. */
export function checkValue({ length }: Uint8Array): void {
  if (length <= valueMaxBytes) return;
  throw new RpcError(
    StatusCode.INVALID_ARGUMENT,
    `flotilla: a candidate's value may have at most ${valueMaxBytes} bytes`,
  );
}

/**
 * Deletes the oldest records of last winners in elections without candidates, beyond their limit. No fence depends on such a
 * record. Without it, a former leader that wins again can't tell that nobody led in between, and begins a new term.
 */
export async function pruneLastWinners({ kv }: EtcdClient, signal: AbortSignal): Promise<void> {
  const { count } = await kv.range({ ...prefixRange(lastWinnersPrefix), countOnly: true }, { signal });
  if (count <= maxVacantRecords) return;
  const candidates = await kv.range({ ...prefixRange(electionsPrefix), keysOnly: true }, { signal });
  const contested = new Set(candidates.kvs.map((candidate) => parseCandidateKey(decodeStoreKey(candidate))?.name));
  const { kvs } = await kv.range({ ...prefixRange(lastWinnersPrefix), keysOnly: true }, { signal });
  const excess = kvs
    .toSorted((a, b) => b.modRevision - a.modRevision)
    .map((record) => decodeStoreKey(record).slice(lastWinnersPrefix.length))
    .filter((name) => !contested.has(name))
    .slice(maxVacantRecords);
  const deleteIfVacant = (name: string) =>
    kv.txn(
      {
        compare: [{ ...prefixRange(electionPrefix(name)), target: 'createRevision', result: 'equal', operand: 0 }],
        success: [{ type: 'deleteRange', key: lastWinnersPrefix + name }],
      },
      { signal },
    );
  while (excess.length > 0) await Promise.all(excess.splice(-parallelDeletions).map(deleteIfVacant));
}
