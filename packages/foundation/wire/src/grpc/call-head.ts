/** The header block with which a client's call begins. */
import { encodeHeaderBlock } from '../http2/header-writer.ts';
import { defaultMaxFrameBytes } from '../http2/protocol.ts';
import { RpcError, StatusCode } from '../rpc/status.ts';
import { timeoutText } from './deadlines.ts';

export interface CallHead {
  readonly scheme: 'http' | 'https';
  /** `host:port` of the server. */
  readonly authority: string;
  readonly path: string;
  readonly timeoutMs?: number | undefined;
  readonly metadata?: Readonly<Record<string, string>> | undefined;
}

/** Leaves room in the frame for the byte that the sender may put before a header block. */
const maxHeadBytes = defaultMaxFrameBytes - 1;

/** @throws RpcError INTERNAL for metadata that no header field can hold: nothing was sent then. */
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
  // gRPC allows only printable ASCII.
  if (!/^[ -~]*$/.test(value)) throw unfit(`the value of ${name}`);
  return [name, value];
}

function unfit(what: string): RpcError {
  return new RpcError(StatusCode.INTERNAL, `grpc: ${what} can't be sent`, { wasNeverSent: true });
}
