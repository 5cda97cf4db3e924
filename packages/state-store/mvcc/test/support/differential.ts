/**
 * Helpers for differential tests against a real etcd. They send requests to both sides, and normalize the responses by
 * removing what may legitimately differ, such as cluster and member IDs.
 */
import { type ServiceClient, RpcError, etcdserverpb, type kvService, type leaseService } from '@flotilla/wire';
import { plain } from '@flotilla/wire/test/support/plain';
import { toRpcError } from '@flotilla/mvcc';
import { Model } from './model.ts';
import type { Operation } from './operations.ts';
import { type AnyOutcome, asClientSees, checkOperation } from './server.ts';

export type Clients = ServiceClient<typeof kvService> & ServiceClient<typeof leaseService>;

function call(clients: Clients, { type, request }: Operation): Promise<object> {
  switch (type) {
    case 'put':
      return clients.Put(request);
    case 'deleteRange':
      return clients.DeleteRange(request);
    case 'range':
      return clients.Range(request);
    case 'txn':
      return clients.Txn(request);
    case 'compact':
      return clients.Compact(request);
    case 'leaseGrant':
      return clients.LeaseGrant(request);
    case 'leaseRevoke':
      return clients.LeaseRevoke(request);
  }
}

/**
 * Sends a request to an etcd endpoint. Returns the response as plain data, or the gRPC status and message of the error.
 */
export async function askEndpoint(clients: Clients, asked: Operation): Promise<unknown> {
  try {
    return plain(await call(clients, asked));
  } catch (error) {
    if (error instanceof RpcError) return { status: error.status, message: error.message };
    throw error;
  }
}

/** Converts an outcome from the local store to the same form as the result of `askEndpoint`. */
export function ourAnswer(asked: Operation, outcome: AnyOutcome): unknown {
  if (outcome.ok) return asClientSees(asked, outcome);
  const { status, message } = toRpcError(outcome.error.code);
  return { status, message };
}

/**
 * Returns a function that predicts the response of the given etcd release from the store's response. It must be called
 * for every request, in order. If a txn has two problems, releases before 3.7 report a different one than the store
 * does. The prediction then comes from a model that runs its checks in the same order as those releases.
 */
export function expectedAnswers(level: string): (asked: Operation, ours: unknown) => unknown {
  if (level >= '3.7') return (_, ours) => ours;
  const model = new Model('puts first');
  return (asked, ours) => {
    if (checkOperation(asked)) return ours;
    const outcome = model.execute(asked);
    const isRejection = typeof ours === 'object' && ours !== null && 'status' in ours;
    return isRejection && asked.type === 'txn' && !outcome.ok ? ourAnswer(asked, outcome) : ours;
  };
}

/**
 * Normalizes a response by removing what may differ between implementations: the cluster and member IDs, and the order
 * of ties in a sort.
 */
export function comparable(asked: Operation, answer: unknown): unknown {
  const sorts = rangesOf(asked).some(({ sort_target }) => (sort_target ?? 0) !== 0);
  return sorts ? withoutOrder(withoutIds(answer)) : withoutIds(answer);
}

export function withoutIds(answer: unknown): unknown {
  return JSON.parse(JSON.stringify(answer), (name, value: unknown) =>
    name === 'header' && typeof value === 'object' && value !== null
      ? { revision: (value as Record<string, unknown>)['revision'] }
      : value,
  ) as unknown;
}

/** Returns all operations of a txn, with nested txns flattened. */
function opsOf(txn: etcdserverpb.TxnRequest.$Properties): etcdserverpb.RequestOp.$Properties[] {
  return [...(txn.success ?? []), ...(txn.failure ?? [])].flatMap((op) =>
    op.request_txn ? opsOf(op.request_txn) : [op],
  );
}

function rangesOf(asked: Operation): etcdserverpb.RangeRequest.$Properties[] {
  if (asked.type === 'range') return [asked.request];
  if (asked.type !== 'txn') return [];
  return opsOf(asked.request).flatMap((op) => op.request_range ?? []);
}

/**
 * Modifies a request so that it has only one correct response. A sorted range loses its limit, because each
 * implementation could keep different keys among those that tie. For etcd before 3.7, `keys_only` is turned off and
 * invalid sort options are reset: those versions include the lease in a keys-only response, and do not reject invalid
 * sort options.
 */
export function withOneAnswer(asked: Operation, level: string): Operation {
  for (const range of rangesOf(asked)) {
    if (level < '3.7') Object.assign(range, { keys_only: false, ...withKnownOrder(range) });
    if ((range.sort_target ?? 0) !== 0) range.limit = 0;
  }
  const ops = asked.type === 'txn' ? opsOf(asked.request) : [];
  // In a txn with a delete, `ignore_value` and `ignore_lease` are cleared on every put, because etcd crashes on a put
  // that keeps the value of a key that the same txn has deleted. The store rejects such a put.
  if (ops.some((op) => op.request_delete_range)) {
    for (const { request_put: put } of ops) if (put) Object.assign(put, { ignore_value: false, ignore_lease: false });
  }
  return asked;
}

function withKnownOrder(range: etcdserverpb.RangeRequest.$Properties): object {
  const { SortOrder, SortTarget } = etcdserverpb.RangeRequest;
  const isKnown = SortOrder[range.sort_order ?? 0] !== undefined && SortTarget[range.sort_target ?? 0] !== undefined;
  return isKnown ? {} : { sort_order: 0, sort_target: 0 };
}

/** Sorts every `kvs` list in a response, so that the order of ties does not affect the comparison. */
function withoutOrder(answer: unknown): unknown {
  return JSON.parse(JSON.stringify(answer), (name, value: unknown) =>
    name === 'kvs' && Array.isArray(value)
      ? (value as unknown[]).toSorted((a, b) => (JSON.stringify(a) < JSON.stringify(b) ? -1 : 1))
      : value,
  ) as unknown;
}
