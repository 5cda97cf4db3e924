/** Encodes the HTTP/2 request headers with which a client starts a gRPC call. */
import { encodeHeaderBlock } from '../http2/header-writer.ts';
import { defaultMaxFrameBytes } from '../http2/protocol.ts';
import { RpcError, StatusCode } from '../rpc/status.ts';
import { timeoutText } from './deadlines.ts';

export interface CallHead {
  readonly scheme: 'http' | 'https';
  /** The server's `host:port`, which is sent as `:authority`. */
  readonly authority: string;
  readonly path: string;
  readonly timeoutMs?: number | undefined;
  readonly metadata?: Readonly<Record<string, string>> | undefined;
}

/**
 * The maximum size of the encoded request headers. It is one byte less than a frame, because the sender may prepend one
 * byte to a header block.
 */
const maxHeadBytes = defaultMaxFrameBytes - 1;

/**
 * Encodes the request headers of a call as an HPACK block.
 * @throws RpcError INTERNAL, marked as never sent, if the metadata is invalid or too large
 */
export function callHead({ scheme, authority, path, timeoutMs, metadata = {} }: CallHead): Buffer {
  const block = encodeHeaderBlock([
    [':method', 'POST'],
    [':scheme', scheme],
    [':path', path],
    [':authority', authority],
    ['content-type', 'application/grpc'],
    ['te', 'trailers'],
    ...(timeoutMs === undefined ? [] : [['grpc-timeout', timeoutText(timeoutMs)] as const]),
    ...Object.entries(metadata).map(metadataField),
  ]);
  if (block.length > maxHeadBytes) throw unfit(`metadata of ${block.length} bytes`);
  return block;
}

function metadataField([key, value]: readonly [string, string]): readonly [string, string] {
  const name = key.toLowerCase();
  if (!/^[0-9a-z_.-]+$/.test(name)) throw unfit(`the metadata key ${JSON.stringify(key)}`);
  // gRPC allows only printable ASCII in metadata values.
  if (!/^[ -~]*$/.test(value)) throw unfit(`the value of ${name}`);
  return [name, value];
}

function unfit(what: string): RpcError {
  return new RpcError(StatusCode.INTERNAL, `grpc: ${what} can't be sent`, { wasNeverSent: true });
}
