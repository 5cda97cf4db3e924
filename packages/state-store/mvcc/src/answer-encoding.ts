/**
 * Encodes the responses to applied entries as protobuf. Most responses contain only a header, or repeat the same empty
 * response for many puts, and these are assembled from pre-encoded bytes. The generated protobuf code encodes all other
 * responses, after the header.
 */
import { etcdserverpb } from '@flotilla/wire';
import { framedLength, headerTag, withHeader, writeFramed } from './encoding/framing.ts';
import type { EntryResponse } from './store.ts';

type ResponseOp = etcdserverpb.ResponseOp.$Properties;
type TxnResponse = etcdserverpb.TxnResponse.$Properties;

const txnTags = { succeeded: 0x10, responses: 0x1a } as const;

/** The entry types whose responses `encodeAnswer` can encode. */
export type AnsweredType = 'put' | 'deleteRange' | 'txn';

/**
 * Encodes the response to a put, deleteRange or txn entry.
 * @param header the encoded `ResponseHeader`, which `response` does not contain
 */
export function encodeAnswer(type: AnsweredType, response: EntryResponse, header: Uint8Array): Uint8Array {
  switch (type) {
    case 'put': {
      const hasMore = (response as etcdserverpb.PutResponse.$Properties).prev_kv;
      return withHeader(header, hasMore ? etcdserverpb.PutResponse.encode(response).finish() : undefined);
    }
    case 'deleteRange':
      return withHeader(header, etcdserverpb.DeleteRangeResponse.encode(response).finish());
    case 'txn':
      return encodeTxn(response, header);
  }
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
