/**
 * Implements `KV.RangeStream`, which streams a range in chunks that are all read at one revision, so that neither side
 * must hold the whole result. The number of keys per chunk doubles or halves to keep chunks near the maximum request
 * size. As in etcd 3.7, only the last chunk has `header`, `more` and `count`.
 */
import { checkRange, toRpcError } from '@flotilla/mvcc';
import { type CallContext, clampInteger, etcdserverpb } from '@flotilla/wire';
import type { Member } from '../member/member.ts';
import { requireLeader } from './require-leader.ts';
import { createHeaderMaker, requireAnswer } from './response-header.ts';

type RangeRequest = etcdserverpb.RangeRequest.$Properties;
type KeyValues = NonNullable<etcdserverpb.RangeResponse.$Properties['kvs']>;
type Chunk = etcdserverpb.RangeStreamResponse.$Properties;

const firstChunkKeys = 10;
const { SortOrder, SortTarget } = etcdserverpb.RangeRequest;

export async function* rangeStream(
  member: Member,
  request: RangeRequest,
  context: CallContext,
): AsyncGenerator<Chunk, void> {
  requireLeader(member, context);
  const error = checkRange(request);
  if (error) throw toRpcError(error.code);
  rejectUnstreamable(request);
  if (request.serializable !== true) await member.reads.confirm();
  const caller = await member.authentication.callerOf(context);

  const header = createHeaderMaker(member)(member.machine.store.revision);
  const asked = clampInteger(request.revision);
  const revision = asked > 0 ? asked : member.machine.store.revision;
  const limit = Math.max(0, clampInteger(request.limit));
  const read: Read = (range) => requireAnswer(member.machine.store.range({ ...range, revision }, caller)).response;
  const nextPage =
    (request.sort_target ?? SortTarget.KEY) === SortTarget.KEY ? byKey(read, request) : sorted(read, request);
  let sent = 0;
  let total: number | undefined;
  let chunkKeys = firstChunkKeys;
  for (;;) {
    const wanted = limit > 0 ? Math.min(chunkKeys, limit - sent) : chunkKeys;
    const response = nextPage(wanted);
    const kvs = response.kvs ?? [];
    total ??= clampInteger(response.count);
    sent += kvs.length;
    const done = response.more !== true || sent === limit;
    if (done) {
      yield { range_response: { header, kvs, count: total, more: request.count_only !== true && sent < total } };
      return;
    }
    yield { range_response: { kvs } };
    chunkKeys = nextChunk(chunkKeys, bytesOf(kvs), member.settings.maxRequestBytes);
  }
}

type Response = etcdserverpb.RangeResponse.$Properties;
type Read = (request: RangeRequest) => Response;
/** Returns the next page of at most `keys` key-value pairs. The response's `more` says whether further pages follow. */
type NextPage = (keys: number) => Response;

function byKey(read: Read, request: RangeRequest): NextPage {
  let { key } = request;
  return (limit) => {
    const response = read({ ...request, sort_order: SortOrder.NONE, key: key ?? null, limit });
    key = Buffer.concat([response.kvs?.at(-1)?.key ?? new Uint8Array(), Buffer.of(0)]);
    return response;
  };
}

/**
 * Pages through a range that is sorted by something other than the key. Sorting needs all results, so the whole range
 * is read at once. As in Range, a sort target without an order means ascending.
 */
function sorted(read: Read, request: RangeRequest): NextPage {
  const { kvs = [], count } = read(request);
  let at = 0;
  return (limit) => {
    const page = kvs?.slice(at, (at += limit)) ?? [];
    return { kvs: page, count: count ?? 0, more: at < (kvs?.length ?? 0) };
  };
}

/**
 * Rejects requests that RangeStream does not support: an explicit sort order other than ascending by key, or revision
 * filters. As in etcd's `v3rpc/key.go`, a sort target without an order passes this check.
 */
function rejectUnstreamable(request: RangeRequest): void {
  const { sort_order, sort_target } = request;
  const isByKey = (sort_target ?? SortTarget.KEY) === SortTarget.KEY && sort_order === SortOrder.ASCEND;
  if ((sort_order ?? SortOrder.NONE) !== SortOrder.NONE && !isByKey) throw toRpcError('rangeStreamSort');
  const filters = [
    request.min_mod_revision,
    request.max_mod_revision,
    request.min_create_revision,
    request.max_create_revision,
  ];
  if (filters.some((filter) => clampInteger(filter) !== 0)) throw toRpcError('rangeStreamFilters');
}

function bytesOf(kvs: KeyValues): number {
  return kvs.reduce((sum, { key, value }) => sum + (key?.length ?? 0) + (value?.length ?? 0), 0);
}

function nextChunk(keys: number, bytes: number, wantedBytes: number): number {
  if (bytes > wantedBytes) return Math.max(1, keys >> 1);
  return 2 * bytes <= wantedBytes ? 2 * keys : keys;
}
