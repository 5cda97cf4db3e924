/** The space that a request takes of the quota, by etcd's estimate. It is checked before the request is proposed. */
import { etcdserverpb } from '@flotilla/wire';
import type { EntryType } from './entry.ts';

/** The estimated size of a key beside its bytes, and of a lease. */
const keyOverheadBytes = 256;
const leaseBytes = 64;

/** An upper bound of an entry's cost. It is cheap to compute, and good enough while the quota is far away. */
export function costAtMost(body: Uint8Array, maxTxnOps: number): number {
  return body.length + keyOverheadBytes * Math.max(1, maxTxnOps);
}

/** The bytes that an entry may add; 0 for one that adds none. */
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

/** Returns the bytes that the larger branch of a transaction puts. */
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
