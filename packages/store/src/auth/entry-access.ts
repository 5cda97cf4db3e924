/**
 * Checks the caller's permission to apply an entry. Two groups always pass: entries that their service has already
 * checked (lease grants, compactions, alarms), and entries that members propose for themselves.
 */
import { etcdserverpb, toId } from '@flotilla/wire';
import { type EntryType, isAuthEntry } from '../requests/entry.ts';
import type { StoreErrorCode } from '../requests/errors.ts';
import { type Access, rejectedDeleteRange, rejectedLeaseKeys, rejectedPut, rejectedTxn } from './request-access.ts';

export function rejectedEntry(access: Access, type: EntryType, body: Uint8Array): StoreErrorCode | undefined {
  if (isAuthEntry(type)) return access.auth.rejectedAdmin(access.caller);
  switch (type) {
    case 'put':
      return rejectedPut(access, etcdserverpb.PutRequest.decode(body));
    case 'deleteRange':
      return rejectedDeleteRange(access, etcdserverpb.DeleteRangeRequest.decode(body));
    case 'txn':
      return rejectedTxn(access, etcdserverpb.TxnRequest.decode(body));
    case 'leaseRevoke':
      return rejectedLeaseKeys(access, toId(etcdserverpb.LeaseRevokeRequest.decode(body).ID), 'write');
    default:
      return undefined;
  }
}
