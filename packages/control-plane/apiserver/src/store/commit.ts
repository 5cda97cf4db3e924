/**
 * Commits a write in a single store transaction. If the object is still at the revision that the write was computed
 * from and all guards pass, the transaction applies the change. Otherwise it reads the current object, so that the
 * caller can retry or report why it failed.
 *
 * Never combine writes in one transaction: they would share a resourceVersion, so a resumed watch would miss some.
 */
import { errorCodeOf } from '@flotilla/base';
import type {
  CallLimits,
  Compare,
  EtcdClient,
  KeyValue,
  Operation,
  OperationResponse,
  TxnRequest,
} from '@flotilla/store-client';
import type { Guard } from './guard.ts';

export interface Write {
  readonly key: string;
  /** The mod revision that the object must still have. 0 means that the object must not exist. */
  readonly expected: number;
  readonly guards: readonly Guard[];
  /** The operations to apply. Empty for a write that changes nothing, in which case the guards are still checked. */
  readonly operations: readonly Operation[];
}

export type Outcome =
  | { readonly type: 'done'; readonly revision: number }
  /**
   * The write must be computed again, because the object has changed or a guard (an additional precondition) used
   * outdated data.
   */
  | { readonly type: 'stale'; readonly current: KeyValue | undefined };

/** Maximum number of attempts when the outcome of a transaction is unknown, for example after a lost response. */
const attemptsMax = 5;

/**
 * Commits a write. A transaction with an unknown outcome is sent again, and its compare ensures that it is applied at
 * most once. If the retry's compare fails and the stored object is exactly what this write stores, an earlier attempt
 * is assumed to have succeeded.
 *
 * Guards (the transaction's additional preconditions) rarely fail, and their probes (the reads that diagnose a failure)
 * would be a third of the data that the store decodes. So probes are sent only in a second attempt, if the first failed
 * although the object was unchanged.
 * @throws ApiError if a guard rejects the write, or OperatingError if the request to the store fails.
 */
export async function commitWrite(client: EtcdClient, write: Write, limits: CallLimits = {}): Promise<Outcome> {
  let hasProbes = false;
  for (let unknownOutcomes = 0; ; hasProbes = true) {
    try {
      const { header, succeeded, responses } = await client.kv.txn(transactionOf(write, { hasProbes }), limits);
      if (succeeded) return { type: 'done', revision: header.revision };
      const [object, ...found] = responses.map(keyValuesOf);
      const current = object?.[0];
      if (unknownOutcomes > 0 && isMadeBy(write, current))
        return { type: 'done', revision: current?.modRevision ?? header.revision };
      if (hasProbes) judge(write.guards, found);
      else if ((current?.modRevision ?? 0) === write.expected) continue;
      return { type: 'stale', current };
    } catch (error) {
      if (
        errorCodeOf(error) !== 'ETCD_UNKNOWN_OUTCOME' ||
        ++unknownOutcomes === attemptsMax ||
        limits.signal?.aborted === true
      )
        throw error;
    }
  }
}

function transactionOf(write: Write, { hasProbes }: { readonly hasProbes: boolean }): TxnRequest {
  const { expected, guards, operations } = write;
  const key = Buffer.from(write.key);
  const compare: Compare[] = [];
  for (const guard of guards) compare.push(...guard.compares);
  compare.push({ key, target: 'modRevision', result: 'equal', operand: expected });
  const probes = hasProbes ? guards.flatMap((guard) => guard.probes) : [];
  return {
    compare,
    success: operations,
    failure: [{ type: 'range', key }, ...probes.map((probe) => ({ type: 'range' as const, ...probe }))],
  };
}

/** Returns true if the current state of the key is exactly what this write's put or delete would produce. */
function isMadeBy({ key, operations }: Write, current: KeyValue | undefined): boolean {
  const own = operations.find((operation) => operation.type !== 'txn' && operation.key === key);
  if (own?.type === 'deleteRange') return current === undefined;
  if (own?.type !== 'put' || !current) return false;
  return Buffer.from(current.value).equals(Buffer.from(own.value ?? ''));
}

function judge(guards: readonly Guard[], found: readonly (readonly KeyValue[])[]): void {
  let at = 0;
  for (const guard of guards) {
    guard.verdict(found.slice(at, at + guard.probes.length));
    at += guard.probes.length;
  }
}

function keyValuesOf(response: OperationResponse): readonly KeyValue[] {
  return response.type === 'range' ? response.kvs : [];
}
