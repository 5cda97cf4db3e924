/**
 * Implements `KV.RangeStream`, which streams a range in chunks that are all read at one revision, so that neither side
 * must hold the whole result. The number of keys per chunk doubles or halves to keep chunks near the maximum request
 * size. As in etcd 3.7, only the last chunk has `header`, `more` and `count`.
 */
import { checkRange, toRpcError } from '@flotilla/mvcc';
import { type CallContext, type ResponseSink, clampInteger, etcdserverpb } from '@flotilla/wire';
import type { Member } from '../member/member.ts';
import { requireLeader } from './require-leader.ts';
import { createHeaderMaker, requireAnswer } from './response-header.ts';

type RangeRequest = etcdserverpb.RangeRequest.$Properties;
type Chunk = etcdserverpb.RangeStreamResponse.$Properties;

const firstChunkKeys = 10;
/** A chunk is encoded in one step, so it never has more keys than this, or more than twice the bytes that are aimed at. */
const maxChunkKeys = 10_240;
const { SortOrder, SortTarget } = etcdserverpb.RangeRequest;

export async function rangeStream(
  member: Member,
  request: RangeRequest,
  { sink, context }: { readonly sink: ResponseSink<Chunk>; readonly context: CallContext },
): Promise<void> {
  requireLeader(member, context);
  const error = checkRange(request);
  if (error) throw toRpcError(error.code);
  rejectUnstreamable(request);
  if (request.serializable !== true) await member.reads.confirm();
  const caller = await member.authentication.callerOf(context);

  const { maxRequestBytes } = member.settings;
  const { response: range, revision } = requireAnswer(member.machine.store.streamRange(request, caller));
  const job = member.machine.scheduler.start(range, { context, purpose: 'read' });
  try {
    let chunkKeys = firstChunkKeys;
    let step = range.keys.next();
    for (; step.done !== true; step = range.keys.next()) {
      const { keys, bytes } = range.chunk;
      if (step.value === undefined) {
        await job.pause({ isFirst: keys > 0 });
        continue;
      }
      // A chunk leaves only when another key follows, because the last chunk has further fields.
      if (keys === chunkKeys || bytes > 2 * maxRequestBytes) {
        const hasSpace = sink.write(range.take());
        chunkKeys = nextChunk(keys, bytes, maxRequestBytes);
        await (hasSpace ? job.pause() : job.waitForClient(sink.drained()));
      }
      range.add(step.value);
    }
    const header = etcdserverpb.ResponseHeader.encode(createHeaderMaker(member)(revision)).finish();
    sink.write(range.take({ header, totals: step.value }));
    sink.end();
  } finally {
    job.close();
  }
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

function nextChunk(keys: number, bytes: number, wantedBytes: number): number {
  if (bytes > wantedBytes) return Math.max(1, keys >> 1);
  return 2 * bytes <= wantedBytes ? Math.min(2 * keys, maxChunkKeys) : keys;
}
