/**
 * Estimates how much of the storage quota a request uses, in the same way as etcd. The quota is checked before the
 * request is proposed.
 */
import { etcdserverpb } from '@flotilla/wire';
import type { EntryType } from './entry.ts';

/**
 * The estimated overhead per key in bytes, in addition to its key and value. `leaseBytes` is the estimated size of a
 * lease.
 */
const keyOverheadBytes = 256;
const leaseBytes = 64;

/**
 * Returns an upper bound on an entry's quota cost without decoding the entry. The bound is good enough while usage is
 * far below the quota.
 */
export function costAtMost(body: Uint8Array, maxTxnOps: number): number {
  return body.length + keyOverheadBytes * Math.max(1, maxTxnOps);
}

/** Returns the estimated number of bytes that an entry adds to the store, or 0 if it adds none. */
export function entryQuotaCost(type: EntryType, body: Uint8Array): number {
  switch (type) {
    case 'put':
      return putCost(etcdserverpb.PutRequest.decode(body));
    case 'txn':
      return putBytes(etcdserverpb.TxnRequest.decode(body));
    case 'leaseGrant':
      return leaseBytes;
    default:
      return 0;
  }
}

function putCost({ key, value }: etcdserverpb.PutRequest.$Properties): number {
  return keyOverheadBytes + (key?.length ?? 0) + (value?.length ?? 0);
}

/** Returns the estimated number of bytes that a transaction's puts add, for whichever branch adds more. */
export function putBytes({ success, failure }: etcdserverpb.TxnRequest.$Properties): number {
  return Math.max(branchBytes(success ?? []), branchBytes(failure ?? []));
}

function branchBytes(ops: readonly etcdserverpb.RequestOp.$Properties[]): number {
  let bytes = 0;
  for (const { request_put, request_txn } of ops) {
    if (request_put) bytes += putCost(request_put);
    if (request_txn) bytes += putBytes(request_txn);
  }
  return bytes;
}
