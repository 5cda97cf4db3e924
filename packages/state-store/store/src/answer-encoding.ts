/**
 * Encodes the answers to applied entries. Most answers hold only a header, or the same empty response for many puts;
 * those are joined from ready-made bytes. The generated code encodes all others, after the header.
 */
import { etcdserverpb } from '@flotilla/wire';
import { framedLength, headerTag, withHeader, writeFramed } from './encoding/framing.ts';
import type { EntryResponse } from './store.ts';

type ResponseOp = etcdserverpb.ResponseOp.$Properties;
type TxnResponse = etcdserverpb.TxnResponse.$Properties;

const txnTags = { succeeded: 0x10, responses: 0x1a } as const;

/** Entry types whose responses are encoded here. */
export type AnsweredType = 'put' | 'deleteRange' | 'txn';

/** @param header the encoded `ResponseHeader`, which `response` lacks. */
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
  // The puts of a txn that ask for nothing share one response.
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
