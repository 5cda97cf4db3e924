/** Encodes the HTTP/2 header blocks of gRPC responses on the server. Blocks that never vary are encoded only once. */
import { encodeHeaderBlock } from '../http2/header-writer.ts';
import type { Trailers } from '../rpc/status.ts';
import { RpcError, StatusCode } from '../rpc/status.ts';
import { errorMessageOf } from '@flotilla/base';

type Field = readonly [name: string, value: string];

const contentType: Field = ['content-type', 'application/grpc'];
const acceptEncoding: Field = ['grpc-accept-encoding', 'identity,deflate,gzip'];

/** The response headers, which are sent before the first response message. */
export const responseHead = encodeHeaderBlock([[':status', '200'], contentType]);
export const okTrailers = encodeHeaderBlock([['grpc-status', '0']]);
/** The trailers-only response for a call that succeeds without sending any message. */
export const okAlone = encodeHeaderBlock([[':status', '200'], contentType, ['grpc-status', '0']]);

/** The length at which the encoded `grpc-message` is truncated, because clients reject very large header blocks. */
const maxMessageChars = 4096;
const maxTrailersBytes = 8192;

/** The latest trailers-only failure, because an overloaded server refuses many calls with one error. */
let lastFailure: { readonly error: RpcError; readonly block: Buffer } | undefined;

/**
 * Encodes the trailers of a failed call. If `alone` is true, no response headers were sent yet, so it encodes a
 * trailers-only response.
 */
export function failureBlock(error: RpcError, { alone }: { readonly alone: boolean }): Buffer {
  if (alone && lastFailure?.error === error) return lastFailure.block;
  const start: Field[] = alone ? [[':status', '200'], contentType] : [];
  if (error.status === StatusCode.UNIMPLEMENTED) start.push(acceptEncoding);
  const block = encodeHeaderBlock([...start, ...statusFields(error), ...trailerFields(error.trailers)]);
  if (alone) lastFailure = { error, block };
  return block;
}

/** Encodes the HTTP error response for a request that is not a valid gRPC call. */
export function httpRejection(httpStatus: number, error: RpcError): Buffer {
  return encodeHeaderBlock([[':status', String(httpStatus)], contentType, ...statusFields(error)]);
}

/** Converts an error from a handler to an RpcError. Any other kind of error gets the status INTERNAL. */
export function toRpcError(error: unknown): RpcError {
  return error instanceof RpcError ? error : new RpcError(StatusCode.INTERNAL, errorMessageOf(error), { cause: error });
}

function statusFields({ status, message }: RpcError): readonly Field[] {
  return [
    ['grpc-status', String(status)],
    // Encode a leading or trailing space too, because HTTP/2 does not allow whitespace at either end of a header value.
    ['grpc-message', percentEncode(message).replaceAll(/^ | $/g, '%20')],
  ];
}

function trailerFields(trailers: Trailers): readonly Field[] {
  const fields: Field[] = [];
  let size = 0;
  for (const [key, value] of Object.entries(trailers)) {
    const text = typeof value === 'string' ? value : Buffer.from(value).toString('base64').replace(/=+$/, '');
    size += key.length + text.length;
    if (size > maxTrailersBytes) break;
    fields.push([key.toLowerCase(), text]);
  }
  return fields;
}

/**
 * Percent-encodes a `grpc-message` value. Printable ASCII except `%` is kept, and every other UTF-8 byte becomes `%XX`.
 * A long text is truncated at a character boundary.
 */
function percentEncode(text: string): string {
  if (text.length <= maxMessageChars && /^[ -$&-~]*$/.test(text)) return text;
  let encoded = '';
  for (const character of text) {
    if (encoded.length >= maxMessageChars) break;
    for (const byte of Buffer.from(character)) {
      const plain = byte >= 0x20 && byte <= 0x7e && byte !== 0x25;
      encoded += plain ? String.fromCharCode(byte) : `%${byte.toString(16).toUpperCase().padStart(2, '0')}`;
    }
  }
  return encoded;
}
