/**
 * The one transaction of a write: if the object is still at the version that the write was computed from, and every
 * guard holds, then change it; else read what is there and why.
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
} from '@flotilla/etcd-client';
import type { Guard } from './guard.ts';

export interface Write {
  readonly key: string;
  /** The mod revision that the object must still have; 0: it must not exist. */
  readonly expected: number;
  readonly guards: readonly Guard[];
  /** Empty for a write that changes nothing: the guards must hold all the same. */
  readonly operations: readonly Operation[];
}

export type Outcome =
  | { readonly type: 'done'; readonly revision: number }
  /** The object has changed, or a guard asks for the write to be computed again. */
  | { readonly type: 'stale'; readonly current: KeyValue | undefined };

/** The most attempts when the outcome of a transaction is unknown. */
const attemptsMax = 5;

/**
 * Commits a write. A transaction with an unknown outcome is sent again; its compare lets it happen at most once. If the
 * retry fails and the object is exactly what this write stores, the write counts as done by an earlier attempt.
 *
 * Guards seldom fail, and their probes would be a third of what the store decodes. So they are sent only in a second
 * attempt, if the first has failed although the object was unchanged.
 * @throws ApiError when a guard rejects the write; OperatingError when the store could not be asked.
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

/** Whether the object is what the write's own operation on its key leaves behind. */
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
