/**
 * Executes etcd transactions in three steps: choose the branch, validate its operations, and run them. The first two
 * steps use the state before the txn, so a rejected txn changes nothing. The operations then run in order and see each
 * other's writes.
 */
import { assert } from '@flotilla/base';
import { clampInteger, etcdserverpb, toId } from '@flotilla/wire';
import { compareBytes, noBytes } from '../encoding/bytes.ts';
import { type Outcome, type StoreErrorCode, storeRejection } from '../requests/errors.ts';
import { type Interval, intervalContains, toKeyInterval } from '../requests/interval.ts';
import type { KeyId } from './key-table.ts';
import type { Keyspace } from './keyspace.ts';
import { type RangeRequest, type ReadView, readRange } from './range.ts';
import { WriteTxn } from './write-txn.ts';

type TxnRequest = etcdserverpb.TxnRequest.$Properties;
export type TxnResponse = etcdserverpb.TxnResponse.$Properties;
type RequestOp = etcdserverpb.RequestOp.$Properties;
type ResponseOp = etcdserverpb.ResponseOp.$Properties;
type Compare = etcdserverpb.Compare.$Properties;
type PutRequest = etcdserverpb.PutRequest.$Properties;

/** The branch that a txn takes, including the branches of its nested txns. */
interface Branch {
  readonly succeeded: boolean;
  readonly ops: readonly RequestOp[];
  /** For each operation that is a nested txn, the branch that it takes. Undefined if the branch has no nested txns. */
  readonly nested: readonly (Branch | undefined)[] | undefined;
}

const { CompareResult, CompareTarget } = etcdserverpb.Compare;

/** Runs a read-only txn that has passed `checkTxn`. */
export function applyReadOnlyTxn(view: ReadView, request: TxnRequest): Outcome<TxnResponse> {
  const branch = chooseBranch(view, request);
  const rejected = rejectedOperation(view, branch);
  const outcome = rejected ? storeRejection(rejected) : runBranch(view, branch);
  view.keyspace.counts.endRun();
  return outcome;
}

/** Runs a txn that has passed `checkTxn`. */
export function applyTxn(view: ReadView, request: TxnRequest): Outcome<TxnResponse> {
  const { counts } = view.keyspace;
  const branch = chooseBranch(view, request);
  const rejected = rejectedOperation(view, branch) ?? rejectedAfterDelete(branch, []);
  counts.endRun();
  if (rejected) return storeRejection(rejected);
  const outcome = runBranch(view, branch);
  counts.endRun();
  return outcome;
}

function runBranch(view: ReadView, branch: Branch): Outcome<TxnResponse> {
  const txn = new WriteTxn(view);
  const response = run(txn, branch);
  return { ok: true, response, revision: txn.revision };
}

/** Validates a put outside a txn. Returns an error code if the put is rejected, and undefined otherwise. */
export function rejectedSinglePut(view: ReadView, put: PutRequest): StoreErrorCode | undefined {
  const rejected = rejectedLease(view, put);
  if (rejected || hasWhatItKeeps(view, put)) return rejected;
  view.keyspace.counts.ranges++;
  return 'keyNotFound';
}

function chooseBranch(view: ReadView, request: TxnRequest): Branch {
  const succeeded = (request.compare ?? []).every((compare) => holds(view, compare));
  const ops = (succeeded ? request.success : request.failure) ?? [];
  const hasNested = ops.some((op) => Boolean(op.request_txn));
  const nested = hasNested ? ops.map((op) => op.request_txn && chooseBranch(view, op.request_txn)) : undefined;
  return { succeeded, ops, nested: nested?.map((branch) => branch ?? undefined) };
}

/**
 * Evaluates one compare of a txn. A compare on a key range must be true for every key in the range. An empty range
 * counts as one key whose numeric fields are all 0.
 */
function holds({ keyspace }: ReadView, compare: Compare): boolean {
  keyspace.counts.ranges++;
  if (!compare.range_end || compare.range_end.length === 0) {
    return holdsFor(keyspace, compare, keyspace.findLive(compare.key ?? noBytes));
  }
  const { start, end } = toKeyInterval(compare.key, compare.range_end);
  let found = false;
  let all = true;
  keyspace.order.scan(start, end, (id) => {
    if (!keyspace.table.isLive(id)) return true;
    found = true;
    all = holdsFor(keyspace, compare, id);
    return all;
  });
  return found ? all : holdsFor(keyspace, compare, undefined);
}

/**
 * Evaluates a compare for one key.
 * @param id the key's ID, or undefined if the key does not exist. A value compare on a missing key always fails.
 */
function holdsFor(keyspace: Keyspace, compare: Compare, id: KeyId | undefined): boolean {
  if (id === undefined && compare.target === CompareTarget.VALUE) return false;
  const difference = differenceOf(keyspace, compare, id);
  switch (compare.result ?? CompareResult.EQUAL) {
    case CompareResult.EQUAL:
      return difference === 0;
    case CompareResult.NOT_EQUAL:
      return difference !== 0;
    case CompareResult.GREATER:
      return difference > 0;
    case CompareResult.LESS:
      return difference < 0;
    default:
      return true;
  }
}

/**
 * Returns a negative number, 0 or a positive number if the key's field is less than, equal to or greater than the
 * compare's operand. An unknown target counts as equal, as in etcd.
 */
function differenceOf(keyspace: Keyspace, compare: Compare, id: KeyId | undefined): number {
  const { table, leases } = keyspace;
  switch (compare.target ?? CompareTarget.VERSION) {
    case CompareTarget.VERSION:
      return (id === undefined ? 0 : table.version(id)) - clampInteger(compare.version);
    case CompareTarget.CREATE:
      return (id === undefined ? 0 : table.createRevision(id)) - clampInteger(compare.create_revision);
    case CompareTarget.MOD:
      return (id === undefined ? 0 : table.modRevision(id)) - clampInteger(compare.mod_revision);
    case CompareTarget.VALUE:
      return compareBytes(id === undefined ? noBytes : keyspace.newest(id).value, compare.value ?? noBytes);
    case CompareTarget.LEASE: {
      const asked = toId(compare.lease);
      const lease = id === undefined ? 0n : leases.idOf(table.leaseSlot(id));
      return lease === asked ? 0 : lease < asked ? -1 : 1;
    }
    default:
      return 0;
  }
}

/**
 * Validates the branch's operations in order, including nested txns, and returns the first error code. For a put, the
 * lease is checked before the key. All checks use the state before the txn. A delete is never rejected.
 */
function rejectedOperation(view: ReadView, branch: Branch): StoreErrorCode | undefined {
  for (let i = 0; i < branch.ops.length; i++) {
    const op = branch.ops[i] as RequestOp;
    const nested = branch.nested?.[i];
    const rejected = nested ? rejectedOperation(view, nested) : rejectedAlone(view, op);
    if (rejected) return rejected;
  }
  return undefined;
}

function rejectedAlone(
  view: ReadView,
  { request_put: put, request_range: request }: RequestOp,
): StoreErrorCode | undefined {
  if (put) {
    const rejected = rejectedLease(view, put);
    if (rejected) return rejected;
    if (keeps(put) || put.prev_kv === true) view.keyspace.counts.ranges++;
    return hasWhatItKeeps(view, put) ? undefined : 'keyNotFound';
  }
  return request ? rejectedRevision(view, request) : undefined;
}

/** Returns false if the put sets `ignore_value` or `ignore_lease` but its key does not exist. */
function hasWhatItKeeps({ keyspace }: ReadView, put: PutRequest): boolean {
  return !keeps(put) || keyspace.findLive(put.key ?? noBytes) !== undefined;
}

function keeps(put: PutRequest): boolean {
  return put.ignore_value === true || put.ignore_lease === true;
}

/**
 * Rejects a put with `ignore_value` or `ignore_lease` on a key that an earlier operation of the same txn deletes. This
 * check runs last, because etcd detects the case only while it executes the operations.
 * @param deleted the intervals that earlier operations delete. This function appends to the list.
 */
function rejectedAfterDelete(branch: Branch, deleted: Interval[]): StoreErrorCode | undefined {
  for (let i = 0; i < branch.ops.length; i++) {
    const op = branch.ops[i] as RequestOp;
    const nested = branch.nested?.[i];
    const put = op.request_put;
    if (put && keeps(put) && deleted.some((interval) => intervalContains(interval, put.key ?? noBytes)))
      return 'keyNotFound';
    const rejected = nested && rejectedAfterDelete(nested, deleted);
    if (rejected) return rejected;
    const request = op.request_delete_range;
    if (request) deleted.push(toKeyInterval(request.key, request.range_end));
  }
  return undefined;
}

function rejectedLease(view: ReadView, put: PutRequest): StoreErrorCode | undefined {
  if (!put.lease) return undefined;
  const id = toId(put.lease);
  return id !== 0n && !view.keyspace.leases.get(id) ? 'leaseNotFound' : undefined;
}

/**
 * Validates the revision of a range inside a txn. Here only 0 means the newest revision, and a negative revision is
 * checked like any other.
 */
function rejectedRevision(view: ReadView, request: RangeRequest): StoreErrorCode | undefined {
  const revision = clampInteger(request.revision);
  if (revision > view.revision) return 'futureRevision';
  return revision !== 0 && revision < view.compactRevision ? 'compacted' : undefined;
}

function run(txn: WriteTxn, { succeeded, ops, nested }: Branch): TxnResponse {
  return { succeeded, responses: ops.map((op, i) => runOp(txn, op, nested?.[i])) };
}

/**
 * Runs one operation of a txn and returns its response. The response's header contains only the revision, or is empty
 * for a nested txn.
 */
function runOp(txn: WriteTxn, op: RequestOp, nested: Branch | undefined): ResponseOp {
  if (nested) return { response_txn: { header: {}, ...run(txn, nested) } };
  if (op.request_put) {
    const response = txn.put(op.request_put);
    return response.prev_kv
      ? { response_put: { header: { revision: txn.revision }, ...response } }
      : txn.plainPutResponse;
  }
  if (op.request_delete_range) {
    const response = txn.deleteRange(op.request_delete_range);
    return { response_delete_range: { header: { revision: txn.revision }, ...response } };
  }
  assert(Boolean(op.request_range), 'a txn holds an empty operation');
  txn.keyspace.counts.ranges++;
  const outcome = readRange(txn, op.request_range ?? {});
  assert(outcome.ok, 'a range that was checked is refused');
  return { response_range: { header: { revision: outcome.revision }, ...outcome.response } };
}
