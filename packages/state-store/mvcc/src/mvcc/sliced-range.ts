/**
 * Serves a Range request at one revision in slices, so that a large range does not block the event loop. The state may
 * change between slices, because a revision stays readable from the history until a compaction passes it.
 *
 * Example: a range over a million keys starts at revision 9. After the first slice, the keys k2 (already read) and k7
 * (not yet read) are updated at revision 10. The next slice still finds k7 as of revision 9, now as a superseded
 * version. After a compaction at revision 10, it would not. A range at the newest revision then restarts, and a range
 * at an explicit revision is rejected as compacted.
 *
 * Counts and ranges in key order are sliced, with or without values. A range with another sort order or with filters
 * needs all versions together, and is served in one step.
 */
import { clampInteger, etcdserverpb } from '@flotilla/wire';
import { noBytes } from '../encoding/bytes.ts';
import { type Framed, framedLength, writeFramed } from '../encoding/framing.ts';
import { varintLength, writeVarint } from '../encoding/varint.ts';
import { type Outcome, storeRejection } from '../requests/errors.ts';
import { type Interval, toKeyInterval } from '../requests/interval.ts';
import { type EncodedHeader, encodedRange } from './encoded-range.ts';
import type { KeyId } from './key-table.ts';
import { decodeKeyVersion, encodeInto, encodedLength } from './key-value.ts';
import { type RangeRequest, type ReadView, hasFilters, resolveReadRevision } from './range.ts';

/** Limits on how much of a range is read in one slice. */
export interface SliceLimits {
  /**
   * Maximum number of keys to examine. A key whose version must be read from a history page counts as {@link
   * pageReadKeys} keys.
   */
  readonly keys: number;
  /** The slice ends once the versions that it has read reach this many bytes. */
  readonly bytes: number;
}

/**
 * One read from a history page counts as this many keys toward a slice's key limit, because the page may have to be
 * loaded from disk and verified.
 */
const pageReadKeys = 32;

/** The default slice limits. A slice of this size takes about two milliseconds. */
export const usualSlice: SliceLimits = { keys: 4096, bytes: 1024 * 1024 };

/**
 * A generator that yields after each slice. It returns the encoded `RangeResponse` as pieces that are to be sent in
 * order.
 */
export type SlicedRange = Generator<void, Outcome<readonly Uint8Array[]>>;

/**
 * How many times compactions may interrupt a range request that is read in several steps. After that, the whole range
 * is read in one step.
 */
const attemptsMax = 3;
const tags = { header: 0x0a, kvs: 0x12, more: 0x18, count: 0x20 } as const;
const { SortOrder, SortTarget } = etcdserverpb.RangeRequest;

/**
 * Serves a Range request, yielding between slices.
 * @param viewOf returns the current state. It is called again for each slice.
 */
export function* slicedRange(
  viewOf: () => ReadView,
  request: RangeRequest,
  headerOf: EncodedHeader,
  limits: SliceLimits = usualSlice,
): SlicedRange {
  if (isSliceable(request, limits)) {
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const outcome = yield* oneAttempt(viewOf, request, { headerOf, limits });
      if (outcome) return outcome;
    }
  }
  const whole = encodedRange(viewOf(), request, headerOf);
  return whole.ok ? { ...whole, response: [whole.response] } : whole;
}

/** Returns true if the range may cover many keys and can be served in one pass in key order. */
function isSliceable(request: RangeRequest, { keys }: SliceLimits): boolean {
  if (toKeyInterval(request.key, request.range_end).isPoint || hasFilters(request)) return false;
  if ((request.sort_target ?? SortTarget.KEY) !== SortTarget.KEY || request.sort_order === SortOrder.DESCEND)
    return false;
  if (clampInteger(request.revision) > 0) return true;
  // At the newest revision, a count or a range with a small limit need not be read in slices, because the sorted index
  // counts whole blocks of keys without reading them.
  const limit = clampInteger(request.limit);
  return request.count_only !== true && (limit <= 0 || limit > keys);
}

/**
 * Makes one attempt to read the range in slices. Returns undefined if the range must restart, because a compaction
 * removed versions that were not read yet.
 */
function* oneAttempt(
  viewOf: () => ReadView,
  request: RangeRequest,
  { headerOf, limits }: { readonly headerOf: EncodedHeader; readonly limits: SliceLimits },
): Generator<void, Outcome<readonly Uint8Array[]> | undefined> {
  const view = viewOf();
  const revision = resolveReadRevision(view, request);
  if (typeof revision !== 'number') return revision;
  const header = frames([{ tag: tags.header, content: headerOf(view.revision) }]);
  const reading = new Reading(request, revision);
  const pieces = [header];
  for (;;) {
    const { keyspace, compactRevision } = viewOf();
    if (revision < compactRevision) return clampInteger(request.revision) > 0 ? storeRejection('compacted') : undefined;
    const piece = reading.read(keyspace, limits);
    if (piece.length > 0) pieces.push(piece);
    if (reading.isDone) break;
    yield;
  }
  pieces.push(endOf(reading));
  return { ok: true, response: pieces, revision: view.revision };
}

/** The progress of a sliced range read. */
class Reading {
  /** The number of keys found so far that existed at the revision, regardless of the limit. */
  count = 0;
  hasMore = false;
  isDone = false;
  readonly #revision: number;
  readonly #interval: Interval;
  /** The key at which the next slice begins. */
  #start: Uint8Array;
  /** The number of versions that the response still has room for under the request's limit. */
  #wanted: number;
  readonly #isCount: boolean;
  readonly #keysOnly: boolean;

  constructor(request: RangeRequest, revision: number) {
    this.#revision = revision;
    this.#interval = toKeyInterval(request.key, request.range_end);
    this.#start = this.#interval.start;
    this.#isCount = request.count_only === true;
    this.#keysOnly = request.keys_only === true;
    this.#wanted = this.#isCount ? 0 : Math.max(0, clampInteger(request.limit)) || Infinity;
  }

  /** Reads the next slice, and returns its versions encoded as `kvs` fields of the response. */
  read(keyspace: ReadView['keyspace'], limits: SliceLimits): Uint8Array {
    const versions: Framed[] = [];
    let keys = 0;
    let bytes = 0;
    let next: KeyId | undefined;
    keyspace.order.scan(this.#start, this.#interval.end, (id) => {
      if (keys >= limits.keys || bytes >= limits.bytes) {
        next = id;
        return false;
      }
      keys++;
      if (this.#wanted === 0) {
        if (keyspace.revisionAt(id, this.#revision)) this.#countOne();
        return true;
      }
      const version = keyspace.bytesAt(id, this.#revision);
      if (!version) return true;
      const { table } = keyspace;
      if (table.modRevision(id) > this.#revision || table.valueLength(id) === 0) keys += pageReadKeys - 1;
      const content = this.#keysOnly ? withoutValue(version) : version;
      versions.push({ tag: tags.kvs, content });
      bytes += content.length;
      this.count++;
      this.#wanted--;
      return true;
    });
    if (next === undefined) this.isDone = true;
    else this.#start = keyspace.keyCopy(next);
    return frames(versions);
  }

  #countOne(): void {
    this.count++;
    this.hasMore = !this.#isCount;
  }
}

/**
 * Re-encodes a version without its value and lease. This matches etcd, which serves keys_only requests from an index
 * that has neither.
 */
function withoutValue(version: Uint8Array): Uint8Array {
  const head = { ...decodeKeyVersion(version), value: noBytes, lease: 0n };
  const bytes = Buffer.allocUnsafe(encodedLength(head));
  encodeInto(bytes, 0, head);
  return bytes;
}

function frames(fields: readonly Framed[]): Uint8Array {
  let length = 0;
  for (const { content } of fields) length += framedLength(content.length);
  const bytes = Buffer.allocUnsafe(length);
  let at = 0;
  for (const field of fields) at = writeFramed(bytes, at, field);
  return bytes;
}

function endOf({ hasMore, count }: Reading): Uint8Array {
  const bytes = Buffer.alloc((hasMore ? 2 : 0) + (count > 0 ? 1 + varintLength(count) : 0));
  let at = 0;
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
