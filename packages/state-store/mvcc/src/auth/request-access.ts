/**
 * Checks the permissions that each kind of request needs, in the same order as etcd. Each function returns an error
 * code if the request is denied, and undefined otherwise.
 */
import { etcdserverpb, toId } from '@flotilla/wire';
import type { LeaseView } from '../mvcc/lease-table.ts';
import { type Caller, type EntryType, isAuthEntry } from '../requests/entry.ts';
import type { StoreErrorCode } from '../requests/errors.ts';
import type { AuthView } from './auth-state.ts';

type Rejected = StoreErrorCode | undefined;
type RequestOp = etcdserverpb.RequestOp.$Properties;

/** The inputs of a permission check: the caller, the auth state and the leases. */
export interface Access {
  readonly auth: AuthView;
  readonly leases: Pick<LeaseView, 'allKeysAre'>;
  readonly caller: Caller | undefined;
  /** The leases that the request has been found to have write access to, so that a txn checks each only once. */
  readonly writableLeases?: Set<bigint>;
}

export function rejectedRange({ auth, caller }: Access, request: etcdserverpb.RangeRequest.$Properties): Rejected {
  return auth.rejectedKeys(caller, request, 'read');
}

/**
 * Checks the permissions for a put. A caller who attaches a lease must be allowed to revoke it, and therefore needs
 * write access to all of the lease's keys.
 */
export function rejectedPut(access: Access, request: etcdserverpb.PutRequest.$Properties): Rejected {
  const { auth, caller } = access;
  const keys = { key: request.key ?? null };
  return (
    auth.rejectedKeys(caller, keys, 'write') ??
    rejectedLeaseKeys(access, toId(request.lease), 'write') ??
    (request.prev_kv === true ? auth.rejectedKeys(caller, keys, 'read') : undefined)
  );
}

export function rejectedDeleteRange(
  { auth, caller }: Access,
  request: etcdserverpb.DeleteRangeRequest.$Properties,
): Rejected {
  const rejected = auth.rejectedKeys(caller, request, 'write');
  return rejected ?? (request.prev_kv === true ? auth.rejectedKeys(caller, request, 'read') : undefined);
}

/** Checks the permissions for a txn. Both branches are checked, regardless of which branch will run. */
export function rejectedTxn(access: Access, request: etcdserverpb.TxnRequest.$Properties): Rejected {
  for (const compare of request.compare ?? []) {
    const rejected = access.auth.rejectedKeys(access.caller, compare, 'read');
    if (rejected) return rejected;
  }
  for (const op of [...(request.success ?? []), ...(request.failure ?? [])]) {
    const rejected = rejectedOp(access, op);
    if (rejected) return rejected;
  }
  return undefined;
}

function rejectedOp(access: Access, op: RequestOp): Rejected {
  if (op.request_range) return rejectedRange(access, op.request_range);
  if (op.request_put) return rejectedPut(access, op.request_put);
  if (op.request_delete_range) return rejectedDeleteRange(access, op.request_delete_range);
  return op.request_txn ? rejectedTxn(access, op.request_txn) : undefined;
}

/**
 * Checks that the caller has the given access to every key attached to a lease. A lease that does not exist or has no
 * keys always passes.
 */
export function rejectedLeaseKeys(
  { auth, leases, caller, writableLeases }: Access,
  id: bigint,
  access: 'read' | 'write',
): Rejected {
  if (id === 0n || auth.rejectedAdmin(caller) === undefined) return undefined;
  if (writableLeases?.has(id) === true) return undefined;
  let rejected: Rejected;
  if (!leases.allKeysAre(id, (keys) => (rejected = auth.rejectedKeys(caller, keys, access)) === undefined))
    return rejected;
  if (access === 'write') writableLeases?.add(id);
  return undefined;
}

/**
 * Checks the caller's permission to apply an entry. Two groups of entries always pass: those that their gRPC service
 * has already checked (lease grants, compactions, alarms), and those that members propose internally.
 */
export function rejectedEntry(access: Access, type: EntryType, body: Uint8Array): StoreErrorCode | undefined {
  if (isAuthEntry(type)) return access.auth.rejectedAdmin(access.caller);
  switch (type) {
    case 'put':
      return rejectedPut(access, etcdserverpb.PutRequest.decode(body));
    case 'deleteRange':
      return rejectedDeleteRange(access, etcdserverpb.DeleteRangeRequest.decode(body));
    case 'txn':
      return rejectedTxn({ ...access, writableLeases: new Set() }, etcdserverpb.TxnRequest.decode(body));
    case 'leaseRevoke':
      return rejectedLeaseKeys(access, toId(etcdserverpb.LeaseRevokeRequest.decode(body).ID), 'write');
    default:
      return undefined;
  }
}
