/**
 * Refuses clients' writes of keys while a member is offered more than it can commit. A longer queue would not raise its
 * rate, but delay every call until it times out. Other calls are not refused here, so that leases keep working and an
 * operator can still act.
 *
 * Not every client retries, so a burst is queued. Only a wait that no burst explains begins the refusals, which then
 * keep the queue short for as long as the overload lasts.
 *
 * Two kinds of transaction have a reserve of their own, because a cluster loses its nodes and its leaders without them:
 * the writes of Kubernetes' Lease objects, and fenced writes. Each reserve is bounded, since any client can send them.
 */
import type { Clock } from '@flotilla/base';
import { toRpcError } from '@flotilla/mvcc';
import { type RpcError, clampInteger, etcdserverpb } from '@flotilla/wire';
import type { Proposals } from '../driver/proposals.ts';

/** Fewer pending proposals are never too many. They keep the member busy while it refuses others. */
const minPending = 1000;
const maxWaitMs = { burst: 1500, overload: 400 };
/** An overload has ended after this many milliseconds without a refusal. */
const calmMs = 1500;
/** The number of transactions that each reserve lets wait during an overload. */
const maxReserved = 500;

type Txn = Pick<etcdserverpb.TxnRequest.$Properties, 'compare'>;
type Reserve = 'leaseObject' | 'fenced';

export interface LoadShedder {
  /** Returns an error if a put or a delete must be refused. */
  readonly refusal: () => RpcError | undefined;
  /** Calls `write`, unless the transaction must be refused. */
  readonly admit: <T>(txn: Txn, write: () => Promise<T>) => Promise<T>;
}

export const shedsNothing: LoadShedder = { refusal: () => undefined, admit: (_, write) => write() };

/** @param backlogMs returns for how long the member has not caught up with reading its clients' requests */
export function createLoadShedder(
  proposals: Pick<Proposals, 'pendingCount' | 'oldestMs'>,
  clock: Clock,
  backlogMs: () => number,
): LoadShedder {
  // All refused writes share one error, because creating it costs as much as the write.
  const busy = toRpcError('busy');
  const reserved = { leaseObject: 0, fenced: 0 };
  let refusedMs = -Infinity;
  const refusal: LoadShedder['refusal'] = () => {
    if (proposals.pendingCount < minPending) return undefined;
    const nowMs = clock.monotonicMs();
    const waitMs = Math.max(nowMs - (proposals.oldestMs ?? nowMs), backlogMs());
    if (waitMs <= (nowMs - refusedMs < calmMs ? maxWaitMs.overload : maxWaitMs.burst)) return undefined;
    refusedMs = nowMs;
    return busy;
  };
  return {
    refusal,
    admit(txn, write) {
      if (!refusal()) return write();
      const reserve = reserveFor(txn);
      if (!reserve || reserved[reserve] >= maxReserved) return Promise.reject(busy);
      const written = write();
      reserved[reserve]++;
      return written.finally(() => reserved[reserve]--);
    },
  };
}

const { CompareResult, CompareTarget } = etcdserverpb.Compare;
/** An API server stores Lease objects below `PREFIX/leases/`. */
const leaseObjects = Buffer.from('/leases/');

/**
 * An API server compares the revision of the key that it writes. A fence compares the create revision of an existing
 * key, namely that of a lock or an election.
 */
function reserveFor({ compare }: Txn): Reserve | undefined {
  let reserve: Reserve | undefined;
  for (const { key, target, result, create_revision } of compare ?? []) {
    if (key && Buffer.from(key.buffer, key.byteOffset, key.length).includes(leaseObjects)) return 'leaseObject';
    const isEqual = (result ?? CompareResult.EQUAL) === CompareResult.EQUAL;
    if (target === CompareTarget.CREATE && isEqual && clampInteger(create_revision) > 0) reserve = 'fenced';
  }
  return reserve;
}
