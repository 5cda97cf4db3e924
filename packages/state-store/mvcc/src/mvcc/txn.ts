/**
 * Executes etcd transactions in three steps: choose the branch, validate its operations, and run them. The first two
 * steps use the state before the txn, so a rejected txn changes nothing. The operations then run in order and see each
 * other's writes. No key-value pair is read for the response, which only says where each is to be found.
 */
import { assert } from '@flotilla/base';
import { clampInteger, type etcdserverpb, toId } from '@flotilla/wire';
import { bytesToText, noBytes } from '../encoding/bytes.ts';
import type { Slice } from './slice.ts';
import { type RangeRequest, type ReadState, View } from './view.ts';
import { type Outcome, type StoreErrorCode, storeRejection } from '../requests/errors.ts';
import { toKeyInterval } from '../requests/interval.ts';
import { IntervalTree, toTextInterval } from '../requests/interval-tree.ts';
import { holds, holdsInSlices } from './compare.ts';
import { WriteTxn } from './write-txn.ts';

type TxnRequest = etcdserverpb.TxnRequest.$Properties;
export type TxnResponse = etcdserverpb.TxnResponse.$Properties;
type RequestOp = etcdserverpb.RequestOp.$Properties;
type ResponseOp = etcdserverpb.ResponseOp.$Properties;
type PutRequest = etcdserverpb.PutRequest.$Properties;

/** The branch that a txn takes, including the branches of its nested txns. */
interface Branch {
  readonly succeeded: boolean;
  readonly ops: readonly RequestOp[];
  /** For each operation that is a nested txn, the branch that it takes. Undefined if the branch has no nested txns. */
  readonly nested: readonly (Branch | undefined)[] | undefined;
}

/** Returns the oldest revision that a read-only txn may read. */
export function oldestRevisionOf(state: ReadState, { success, failure }: TxnRequest): number {
  let oldest = state.revision;
  for (const op of [...(success ?? []), ...(failure ?? [])]) {
    const asked = clampInteger(op.request_range?.revision);
    if (asked > 0 && asked >= state.compactRevision) oldest = Math.min(oldest, asked);
  }
  return oldest;
}

/** Evaluates the compares of a read-only txn that has passed `checkTxn`. Its ranges are left unread. */
export function* planReadOnlyTxn(
  state: ReadState,
  request: TxnRequest,
  slice: Slice,
): Generator<void, Outcome<TxnResponse>> {
  const { keyspace, revision } = state;
  const view = new View(keyspace, revision);
  let compared = 0;
  let succeeded = true;
  for (const compare of request.compare ?? []) {
    compared++;
    succeeded = yield* holdsInSlices(view, compare, slice);
    if (!succeeded) break;
    if (slice.left <= 0) yield;
  }
  keyspace.counts.ranges += compared;
  const branch = { succeeded, ops: (succeeded ? request.success : request.failure) ?? [], nested: undefined };
  const rejected = rejectedOperation(state, branch);
  const outcome: Outcome<TxnResponse> = rejected
    ? storeRejection(rejected)
    : { ok: true, response: run(new WriteTxn(state), branch), revision };
  keyspace.counts.endRun();
  return outcome;
}

/** Runs a txn that has passed `checkTxn`. Returns its response, or an error code if it is rejected. */
export function applyTxn(txn: WriteTxn, request: TxnRequest): TxnResponse | StoreErrorCode {
  const { before } = txn;
  const branch = chooseBranch(new View(before.keyspace, before.revision), request);
  const rejected =
    rejectedOperation(before, branch) ??
    (keepsAny(branch) ? rejectedAfterDelete(branch, new IntervalTree()) : undefined);
  before.keyspace.counts.endRun();
  return rejected ?? run(txn, branch);
}

/** Validates a put outside a txn. Returns an error code if the put is rejected, and undefined otherwise. */
export function rejectedSinglePut(state: ReadState, put: PutRequest): StoreErrorCode | undefined {
  const rejected = rejectedLease(state, put);
  if (rejected || hasWhatItKeeps(state, put)) return rejected;
  state.keyspace.counts.ranges++;
  return 'keyNotFound';
}

function chooseBranch(view: View, request: TxnRequest): Branch {
  const succeeded = (request.compare ?? []).every((compare) => {
    view.keyspace.counts.ranges++;
    return holds(view, compare);
  });
  const ops = (succeeded ? request.success : request.failure) ?? [];
  const hasNested = ops.some((op) => Boolean(op.request_txn));
  const nested = hasNested ? ops.map((op) => op.request_txn && chooseBranch(view, op.request_txn)) : undefined;
  return { succeeded, ops, nested: nested?.map((branch) => branch ?? undefined) };
}

/**
 * Validates the branch's operations in order, including nested txns, and returns the first error code. For a put, the
 * lease is checked before the key. All checks use the state before the txn. A delete is never rejected.
 */
function rejectedOperation(state: ReadState, branch: Branch): StoreErrorCode | undefined {
  for (let i = 0; i < branch.ops.length; i++) {
    const op = branch.ops[i] as RequestOp;
    const nested = branch.nested?.[i];
    const rejected = nested ? rejectedOperation(state, nested) : rejectedAlone(state, op);
    if (rejected) return rejected;
  }
  return undefined;
}

function rejectedAlone(
  state: ReadState,
  { request_put: put, request_range: request }: RequestOp,
): StoreErrorCode | undefined {
  if (put) {
    const rejected = rejectedLease(state, put);
    if (rejected) return rejected;
    if (keeps(put) || put.prev_kv === true) state.keyspace.counts.ranges++;
    return hasWhatItKeeps(state, put) ? undefined : 'keyNotFound';
  }
  return request ? rejectedRevision(state, request) : undefined;
}

/** Returns false if the put sets `ignore_value` or `ignore_lease` but its key does not exist. */
function hasWhatItKeeps({ keyspace }: ReadState, put: PutRequest): boolean {
  return !keeps(put) || keyspace.findLive(put.key ?? noBytes) !== undefined;
}

function keeps(put: PutRequest): boolean {
  return put.ignore_value === true || put.ignore_lease === true;
}

function keepsAny({ ops, nested }: Branch): boolean {
  return (
    ops.some(({ request_put: put }) => put && keeps(put)) || nested?.some((each) => each && keepsAny(each)) === true
  );
}

/**
 * Rejects a put with `ignore_value` or `ignore_lease` on a key that an earlier operation of the same txn deletes. This
 * check runs last, because etcd detects the case only while it executes the operations.
 * @param deleted the intervals that earlier operations delete. This function adds to them.
 */
function rejectedAfterDelete(branch: Branch, deleted: IntervalTree<true>): StoreErrorCode | undefined {
  for (let i = 0; i < branch.ops.length; i++) {
    const op = branch.ops[i] as RequestOp;
    const nested = branch.nested?.[i];
    const put = op.request_put;
    if (put && keeps(put) && deleted.covers(bytesToText(put.key ?? noBytes))) return 'keyNotFound';
    const rejected = nested && rejectedAfterDelete(nested, deleted);
    if (rejected) return rejected;
    const request = op.request_delete_range;
    const interval = request && toTextInterval(toKeyInterval(request.key, request.range_end));
    if (interval && !deleted.get(interval)) deleted.add(interval, true);
  }
  return undefined;
}

function rejectedLease(state: ReadState, put: PutRequest): StoreErrorCode | undefined {
  if (!put.lease) return undefined;
  const id = toId(put.lease);
  return id !== 0n && !state.keyspace.leases.get(id) ? 'leaseNotFound' : undefined;
}

/**
 * Validates the revision of a range inside a txn. Here only 0 means the newest revision, and a negative revision is
 * checked like any other.
 */
function rejectedRevision(state: ReadState, request: RangeRequest): StoreErrorCode | undefined {
  const revision = clampInteger(request.revision);
  if (revision > state.revision) return 'futureRevision';
  return revision !== 0 && revision < state.compactRevision ? 'compacted' : undefined;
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
    return response.read ? { response_put: { header: { revision: txn.revision }, ...response } } : txn.plainPutResponse;
  }
  if (op.request_delete_range) {
    const response = txn.deleteRange(op.request_delete_range);
    return { response_delete_range: { header: { revision: txn.revision }, ...response } };
  }
  assert(Boolean(op.request_range), 'a txn holds an empty operation');
  return { response_range: { header: { revision: txn.revision }, ...txn.range(op.request_range ?? {}) } };
}
