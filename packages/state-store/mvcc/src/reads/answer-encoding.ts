/**
 * Encodes responses as protobuf. Most contain only a header, or repeat the same empty response for many puts, and these
 * are assembled at once. A response with key-value pairs is described as a tree of parts, which a `Reading` fills in.
 */
import { Encoded, etcdserverpb } from '@flotilla/wire';
import { lastingBytes } from '../encoding/bytes.ts';
import { framedLength, headerTag, withHeader, writeFramed } from '../encoding/framing.ts';
import { varintLength, writeVarint } from '../encoding/varint.ts';
import type { KeyId } from '../mvcc/key-table.ts';
import type { RangeRead, Unread } from '../mvcc/view.ts';
import type { Totals } from './range.ts';
import { type Slice, workOf } from '../mvcc/slice.ts';

type ResponseOp = etcdserverpb.ResponseOp.$Properties;
type TxnResponse = etcdserverpb.TxnResponse.$Properties;

/** The key-value pairs of a range. The mutable fields hold what the first pass of a `Reading` has found. */
export interface VersionsPart {
  readonly kind: 'versions';
  readonly tag: number;
  readonly read: RangeRead;
  /** True if the fields `more` and `count` follow the pairs. */
  readonly hasTotals: boolean;
  keyCount: number;
  totals?: Uint8Array;
  kept?: ArrayLike<KeyId>;
}

export type Part =
  | { readonly kind: 'bytes'; readonly bytes: Uint8Array }
  | { readonly kind: 'field'; readonly tag: number; readonly content: Uint8Array }
  | { readonly kind: 'message'; readonly tag: number; readonly parts: readonly Part[]; length: number }
  | VersionsPart;

const txnTags = { succeeded: 0x10, responses: 0x1a } as const;
export const rangeTags = { kvs: 0x12, more: 0x18, count: 0x20 } as const;
/** For each kind of operation, its field in a `ResponseOp`, its type, and its field with key-value pairs. */
const operations = {
  range: { tag: 0x0a, type: etcdserverpb.RangeResponse, versionsTag: rangeTags.kvs },
  put: { tag: 0x12, type: etcdserverpb.PutResponse, versionsTag: 0x12 },
  deleteRange: { tag: 0x1a, type: etcdserverpb.DeleteRangeResponse, versionsTag: 0x1a },
  txn: { tag: 0x22, type: etcdserverpb.TxnResponse, versionsTag: 0 },
} as const;

/** The entry types whose responses `encodeAnswer` can encode. */
export type AnsweredType = 'put' | 'deleteRange' | 'txn';

/**
 * Encodes the response to a put, deleteRange or txn entry that returns no key-value pairs.
 * @param header the encoded `ResponseHeader`, which `response` does not contain
 */
export function encodeAnswer(type: AnsweredType, response: object, header: Uint8Array): Uint8Array {
  if (type === 'txn') return encodeTxn(response, header);
  return withHeader(header, type === 'put' ? undefined : etcdserverpb.DeleteRangeResponse.encode(response).finish());
}

/** Encodes the response to a Range request for one key, whose encoded version is given if it exists. */
export function encodePoint(header: Uint8Array, version: Uint8Array | undefined): Encoded {
  if (!version) return new Encoded(withHeader(header, undefined));
  if (version.length > lastingBytes) {
    const start = Buffer.allocUnsafe(1 + varintLength(version.length));
    start[0] = rangeTags.kvs;
    writeVarint(start, 1, version.length);
    return new Encoded(withHeader(header, start), version, encodeTotals({ more: false, count: 1 }));
  }
  const bytes = Buffer.allocUnsafe(framedLength(header.length) + framedLength(version.length) + 2);
  const at = writeFramed(bytes, writeFramed(bytes, 0, { tag: headerTag, content: header }), {
    tag: rangeTags.kvs,
    content: version,
  });
  bytes[at] = rangeTags.count;
  bytes[at + 1] = 1;
  return new Encoded(bytes);
}

export function encodeTotals({ more, count }: Totals): Uint8Array {
  const bytes = Buffer.allocUnsafe((more ? 2 : 0) + (count > 0 ? 1 + varintLength(count) : 0));
  let at = 0;
  if (more) {
    bytes[at++] = rangeTags.more;
    bytes[at++] = 1;
  }
  if (count > 0) {
    bytes[at++] = rangeTags.count;
    writeVarint(bytes, at, count);
  }
  return bytes;
}

/** Describes the fields of a response. Yields when the slice is used up. */
export function* describeAnswer(
  kind: keyof typeof operations,
  response: object,
  slice: Slice,
): Generator<void, Part[]> {
  const { type, versionsTag: tag } = operations[kind];
  if (kind !== 'txn') {
    const { read } = response as Unread;
    const parts: Part[] = [{ kind: 'bytes', bytes: type.encode(response).finish() }];
    if (read) parts.push({ kind: 'versions', tag, read, hasTotals: kind === 'range', keyCount: 0 });
    return parts;
  }
  const { responses, ...rest } = response as TxnResponse;
  const parts: Part[] = [{ kind: 'bytes', bytes: type.encode(rest).finish() }];
  for (const { response_range, response_put, response_delete_range, response_txn } of responses ?? []) {
    const inner = response_range ? 'range' : response_put ? 'put' : response_txn ? 'txn' : 'deleteRange';
    const fields = yield* describeAnswer(
      inner,
      response_range ?? response_put ?? response_txn ?? response_delete_range ?? {},
      slice,
    );
    const content: Part = { kind: 'message', tag: operations[inner].tag, parts: fields, length: 0 };
    parts.push({ kind: 'message', tag: txnTags.responses, parts: [content], length: 0 });
    if ((slice.left -= workOf.operation) <= 0) yield;
  }
  return parts;
}

function encodeTxn({ succeeded, responses }: TxnResponse, header: Uint8Array): Uint8Array {
  const parts: Uint8Array[] = [];
  let length = framedLength(header.length) + (succeeded === true ? 2 : 0);
  // Consecutive puts that do not request `prev_kv` share one response object, so it is encoded only once.
  let last: ResponseOp | undefined;
  let content: Uint8Array = header;
  for (const response of responses ?? []) {
    if (response !== last) content = etcdserverpb.ResponseOp.encode(response).finish();
    last = response;
    parts.push(content);
    length += framedLength(content.length);
  }
  const bytes = Buffer.allocUnsafe(length);
  let at = writeFramed(bytes, 0, { tag: headerTag, content: header });
  if (succeeded === true) {
    bytes[at++] = txnTags.succeeded;
    bytes[at++] = 1;
  }
  for (const part of parts) at = writeFramed(bytes, at, { tag: txnTags.responses, content: part });
  return bytes;
}
