/**
 * Serves a Range request directly as an encoded `RangeResponse`. Each version of a key is stored as `mvccpb.KeyValue`
 * bytes, so it is copied without decoding. A request that has a non-default sort order, has filters, or does not ask
 * for values is served from decoded messages instead.
 */
import { clampInteger, etcdserverpb } from '@flotilla/wire';
import { framedLength, withHeader, writeFramed } from '../encoding/framing.ts';
import { varintLength, writeVarint } from '../encoding/varint.ts';
import type { Outcome } from '../requests/errors.ts';
import { toKeyInterval } from '../requests/interval.ts';
import { type RangeRequest, type ReadView, findVersions, hasFilters, readRange, resolveReadRevision } from './range.ts';

/** A function that returns the encoded `ResponseHeader` for a revision. */
export type EncodedHeader = (revision: number) => Uint8Array;

const tags = { header: 0x0a, kvs: 0x12, more: 0x18, count: 0x20 } as const;
const { SortOrder, SortTarget } = etcdserverpb.RangeRequest;

export function encodedRange(view: ReadView, request: RangeRequest, headerOf: EncodedHeader): Outcome<Uint8Array> {
  const revision = resolveReadRevision(view, request);
  if (typeof revision !== 'number') return revision;
  const header = headerOf(view.revision);
  if (!isPlain(request)) {
    const outcome = readRange(view, request);
    return outcome.ok
      ? { ...outcome, response: withHeader(header, etcdserverpb.RangeResponse.encode(outcome.response).finish()) }
      : outcome;
  }
  const interval = toKeyInterval(request.key, request.range_end);
  const limit = Math.max(0, clampInteger(request.limit));
  const read = (id: number): Uint8Array | undefined => view.keyspace.bytesAt(id, revision);
  const { versions, count } = findVersions(view, { interval, revision, limit: limit || Infinity }, read);
  return { ok: true, response: encode({ header, versions, count }), revision: view.revision };
}

/** Returns true if the request asks for complete key-value pairs in ascending key order, without filters. */
function isPlain(request: RangeRequest): boolean {
  if (request.keys_only === true || request.count_only === true || hasFilters(request)) return false;
  return (request.sort_target ?? SortTarget.KEY) === SortTarget.KEY && request.sort_order !== SortOrder.DESCEND;
}

interface Parts {
  readonly header: Uint8Array;
  readonly versions: readonly Uint8Array[];
  /** The number of keys in the interval. With a limit it can exceed the number of versions returned. */
  readonly count: number;
}

function encode({ header, versions, count }: Parts): Uint8Array {
  const hasMore = count > versions.length;
  let length = framedLength(header.length) + (hasMore ? 2 : 0) + (count > 0 ? 1 + varintLength(count) : 0);
  for (const version of versions) length += framedLength(version.length);
  const bytes = Buffer.allocUnsafe(length);
  let at = writeFramed(bytes, 0, { tag: tags.header, content: header });
  for (const content of versions) at = writeFramed(bytes, at, { tag: tags.kvs, content });
  if (hasMore) {
    bytes[at++] = tags.more;
    bytes[at++] = 1;
  }
  if (count > 0) {
    bytes[at++] = tags.count;
    writeVarint(bytes, at, count);
  }
  return bytes;
}
