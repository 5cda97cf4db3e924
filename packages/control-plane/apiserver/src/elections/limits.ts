/**
 * Limits the data that election candidates can keep in the store. Election keys are not API objects, so no
 * ResourceQuota applies to them.
 *
 * The limits apply per user. All ServiceAccounts of a namespace count as one user.
 */
import { type EtcdClient, prefixRange } from '@flotilla/store-client';
import { RpcError, StatusCode } from '@flotilla/wire';
import { decodeStoreKey } from '../cache/store-watch.ts';
import { electionPrefix, electionsPrefix, lastWinnersPrefix, parseCandidateKey } from './keys.ts';
import { limitedName } from '../request/user.ts';

/** Maximum TTL of a lease. A longer requested TTL is capped, and the response contains the TTL that was granted. */
export const maxTtlSeconds = 3600;
/** The maximum number of a user's leases, and also of the user's candidacies. */
export const maxPerUser = 256;
const valueMaxBytes = 4096;
/** Maximum number of elections without candidates for which the record of the last winner is kept. */
const maxVacantRecords = 1024;
const parallelDeletions = 512;

/**
 * Returns the key prefix that covers all identities that share a limit with the given identity.
 * @param prefixOf returns the prefix of one identity's keys, which ends with a slash.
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

/**
 * Checks the size of a candidate's value.
 * @throws RpcError INVALID_ARGUMENT if the value is too large.
 */
export function checkValue({ length }: Uint8Array): void {
  if (length <= valueMaxBytes) return;
  throw new RpcError(
    StatusCode.INVALID_ARGUMENT,
    `flotilla: a candidate's value may have at most ${valueMaxBytes} bytes`,
  );
}

/**
 * The store records the last winner of each election. This function deletes the oldest records of elections without
 * candidates, keeping at most `maxVacantRecords`. No current leader needs such a record in order to write. If it is
 * missing, a former leader that wins again cannot tell that there was no other leader in between, and starts a new
 * term.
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
