/**
 * Shared code of the lock and election services. Each contender for a lock or an election creates a key under a common
 * prefix, named after its lease, and the contender with the oldest key wins. The key layout, ordering and error texts
 * match etcd's `concurrency` package, so that clients of that package can contend with callers of these services.
 *
 * Errors are returned with status UNKNOWN and etcd's text, because etcd's own services pass on the errors of an
 * internal client, which have no status.
 */
import { RpcError, StatusCode, clampInteger, etcdserverpb, isRpcError, mvccpb } from '@flotilla/wire';
import type { KeyValue, LocalClient } from './local-client.ts';

/** TTL of the lease that is created for a caller that supplies none. That lease is never renewed. */
const sessionTtlSeconds = 60;

const { SortOrder, SortTarget } = etcdserverpb.RangeRequest;
const { DELETE } = mvccpb.Event.EventType;

/** Returns the lease id that the caller supplied. If the id is 0, grants a new lease and returns its id. */
export async function sessionLease(client: LocalClient, lease: bigint): Promise<bigint> {
  return lease === 0n ? await client.grantLease(sessionTtlSeconds) : lease;
}

export function contenderPrefix(name: Uint8Array): Uint8Array {
  return Buffer.concat([name, Buffer.from('/')]);
}

export function contenderKey(prefix: Uint8Array, lease: bigint): Uint8Array {
  return Buffer.concat([prefix, Buffer.from(lease.toString(16))]);
}

/** The request for the oldest key under a prefix. */
export function oldestKeyRequest(prefix: Uint8Array): etcdserverpb.RangeRequest.$Properties {
  return {
    key: prefix,
    range_end: prefixRangeEnd(prefix),
    limit: 1,
    sort_target: SortTarget.CREATE,
    sort_order: SortOrder.ASCEND,
  };
}

/**
 * Returns a transaction compare that is true if the key's create revision equals `create_revision`. With 0, it is true
 * if the key does not exist.
 */
export function createdAt(key: Uint8Array, create_revision: number): etcdserverpb.Compare.$Properties {
  const { CompareResult, CompareTarget } = etcdserverpb.Compare;
  return { key, target: CompareTarget.CREATE, result: CompareResult.EQUAL, create_revision };
}

/**
 * Resolves when no key under the prefix is older than `createRevision`. Each contender watches only its immediate
 * predecessor, so a deletion wakes only one contender.
 * @throws the signal's reason if it is aborted, or RpcError if the member stops.
 */
export async function waitForOlder(
  client: LocalClient,
  { prefix, createRevision }: { readonly prefix: Uint8Array; readonly createRevision: number },
  signal: AbortSignal,
): Promise<void> {
  const youngestOlder = {
    key: prefix,
    range_end: prefixRangeEnd(prefix),
    limit: 1,
    sort_target: SortTarget.CREATE,
    sort_order: SortOrder.DESCEND,
    max_create_revision: createRevision - 1,
  };
  for (;;) {
    const { header, response } = await client.range(youngestOlder);
    signal.throwIfAborted();
    const predecessor = response.kvs?.[0];
    if (!predecessor) return;
    await waitForDelete(client, predecessor, clampInteger(header.revision), signal);
  }
}

/** Waits until a key is deleted. Returns early if the watched revision is compacted, so the caller must check again. */
async function waitForDelete(
  client: LocalClient,
  { key }: KeyValue,
  revision: number,
  signal: AbortSignal,
): Promise<void> {
  const request = { key: key ?? null, start_revision: revision };
  for await (const { compacted, events } of client.watch(request, signal)) {
    if (compacted || events.some(({ type }) => type === DELETE)) return;
  }
  signal.throwIfAborted();
}

/**
 * Returns the range end that covers all keys with `prefix`. The prefix must end in a slash, so that its last byte can
 * be incremented.
 */
export function prefixRangeEnd(prefix: Uint8Array): Uint8Array {
  const end = Buffer.from(prefix);
  end[end.length - 1] = (end.at(-1) ?? 0) + 1;
  return end;
}

/**
 * Runs `run`, and rethrows any RpcError with the same message but status UNKNOWN, as etcd's lock and election services
 * do.
 */
export async function withoutStatus<T>(run: () => Promise<T>): Promise<T> {
  try {
    return await run();
  } catch (error) {
    throw isRpcError(error) ? unknownError(error.message) : error;
  }
}

export function unknownError(text: string): RpcError {
  return new RpcError(StatusCode.UNKNOWN, text);
}
