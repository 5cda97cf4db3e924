/**
 * Reads the answer to a request from pinned views, in two passes that are both sliced. The first pass measures the
 * encoded response, mostly from the index, because gRPC sends a message's length first and an oversized one must be
 * refused unread. The second pass produces the bytes piece by piece, so the whole response is never in memory.
 */
import { framedLength, headerTag } from '../encoding/framing.ts';
import { PieceWriter, type Pieces } from '../encoding/piece-writer.ts';
import type { KeyId } from '../mvcc/key-table.ts';
import { type KeyVersion, encodeInto, encodedLength } from '../mvcc/key-value.ts';
import type { Pin } from '../mvcc/pins.ts';
import type { Outcome } from '../requests/errors.ts';
import { type Part, type VersionsPart, encodeTotals } from './answer-encoding.ts';
import type { RangeRead, RangeRequest } from '../mvcc/view.ts';
import { isSorted, limitOf, selectKeys, withoutValue } from './range.ts';
import { type Slice, endlessSlice, workOf } from '../mvcc/slice.ts';

/** Returns the parts of a response that follow its header, or the reason why the request is rejected. */
export type Plan = (slice: Slice) => Generator<void, Outcome<readonly Part[]>>;

/** How many sorted keys the first pass keeps for the second. Further ranges are sorted again. */
const keptKeysMax = 16_384;

/** The resources that a sliced read holds. Its owner must release the pin. */
export interface PinnedRead {
  readonly slice: Slice;
  readonly pin: Pin;
}

export class Reading implements PinnedRead {
  readonly slice = endlessSlice();
  readonly pin: Pin;
  readonly #plan: Plan;
  #parts: readonly Part[] = [];
  #length = 0;
  #keptKeys = 0;

  constructor(pin: Pin, plan: Plan) {
    this.pin = pin;
    this.#plan = plan;
  }

  /**
   * Returns the length of the encoded response. It stops counting once the length exceeds `maxBytes`.
   * @param headerOf encodes the response header for a revision
   */
  *measure(headerOf: (revision: number) => Uint8Array, maxBytes: number): Generator<void, Outcome<number>> {
    const planned = yield* this.#plan(this.slice);
    if (!planned.ok) return planned;
    this.#parts = [{ kind: 'field', tag: headerTag, content: headerOf(planned.revision) }, ...planned.response];
    this.#length = yield* this.#measure(this.#parts, maxBytes);
    return { ...planned, response: this.#length };
  }

  /** Yields the measured response in pieces of about `pieceBytes`, and undefined when the slice is used up. */
  *pieces(pieceBytes: number): Generator<Pieces, void> {
    const out = new PieceWriter(this.#length, pieceBytes);
    yield* this.#write(this.#parts, out);
    out.end();
    if (out.hasPieces) yield out.take();
  }

  *#measure(parts: readonly Part[], maxBytes: number): Generator<void, number> {
    let length = 0;
    for (const part of parts) {
      if (part.kind === 'bytes') length += part.bytes.length;
      else if (part.kind === 'field') length += framedLength(part.content.length);
      else if (part.kind === 'versions') length += yield* this.#measureVersions(part, maxBytes - length);
      else length += framedLength((part.length = yield* this.#measure(part.parts, maxBytes - length)));
      if (length > maxBytes) break;
      if ((this.slice.left -= workOf.copy(0)) <= 0) yield;
    }
    return length;
  }

  *#measureVersions(part: VersionsPart, maxBytes: number): Generator<void, number> {
    const { slice } = this;
    const { read } = part;
    const { view, request } = read;
    slice.left -= workOf.operation;
    // The order matters for the length only if a limit cuts the range short.
    const sorts = isSorted(request) && limitOf(request) < Infinity;
    const selection = selectKeys(sorts ? read : { view, request: inKeyOrder(request) }, slice);
    let length = 0;
    for (let step = selection.next(); ; step = selection.next()) {
      if (step.done === true) {
        if (part.hasTotals) part.totals = encodeTotals(step.value);
        return length + (part.totals?.length ?? 0);
      }
      const ids = step.value ?? [];
      for (let i = 0; i < ids.length; i++) {
        const id = ids[i] as KeyId;
        length += framedLength(
          request.keys_only === true ? encodedLength(withoutValue(read, id, slice)) : view.length(id, slice),
        );
        if (length > maxBytes) return length;
        if ((slice.left -= workOf.key) <= 0) yield;
      }
      part.keyCount += ids.length;
      if (sorts && ids.length > 0 && (this.#keptKeys += ids.length) <= keptKeysMax) part.kept = ids;
      if (slice.left <= 0) yield;
    }
  }

  *#write(parts: readonly Part[], out: PieceWriter): Generator<Pieces, void> {
    for (const part of parts) {
      if (part.kind === 'bytes') out.bytes(part.bytes);
      else if (part.kind === 'field') out.field(part.tag, part.content);
      else if (part.kind === 'versions') yield* this.#writeVersions(part, out);
      else {
        out.fieldStart(part.tag, part.length);
        yield* this.#write(part.parts, out);
      }
      if (out.hasPieces) yield out.take();
      if ((this.slice.left -= workOf.copy(0)) <= 0) yield;
    }
  }

  *#writeVersions(part: VersionsPart, out: PieceWriter): Generator<Pieces, void> {
    const { slice } = this;
    const { read } = part;
    let left = part.keyCount;
    // The loop ends at the last key, so the keys beyond a limit are not counted again.
    for (const batch of left === 0 ? [] : part.kept ? [part.kept] : selectKeys(read, slice)) {
      const ids = batch ?? [];
      for (let i = 0; i < ids.length; i++) {
        this.#writeVersion(part, ids[i] as KeyId, out);
        if (out.hasPieces) yield out.take();
        if (slice.left <= 0) yield;
      }
      if ((left -= ids.length) === 0) break;
      if (slice.left <= 0) yield;
    }
    if (part.totals) out.bytes(part.totals);
  }

  /** This is no part of the generator, which would retain the version's page while it waits for the client. */
  #writeVersion({ read, tag }: VersionsPart, id: KeyId, out: PieceWriter): void {
    out.field(tag, encodeVersion(read, id, this.slice));
  }
}

/** Returns what a range shows of a key, as an `mvccpb.KeyValue` that is valid for as long as that of `View.bytes`. */
export function encodeVersion(read: RangeRead, id: KeyId, slice: Slice): Uint8Array {
  const content = read.request.keys_only === true ? encode(withoutValue(read, id, slice)) : read.view.bytes(id, slice);
  slice.left -= workOf.copy(content.length);
  return content;
}

function inKeyOrder(request: RangeRequest): RangeRequest {
  return isSorted(request) ? { ...request, sort_order: null, sort_target: null } : request;
}

function encode(version: KeyVersion): Uint8Array {
  const bytes = Buffer.allocUnsafe(encodedLength(version));
  encodeInto(bytes, 0, version);
  return bytes;
}
