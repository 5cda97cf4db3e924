/**
 * Routes a request on the gRPC server. It parses the request headers into the method, encoding and timeout, or into a
 * rejection if they are invalid.
 */
import type { RequestHead } from '../http2/request-head.ts';
import type { HeaderField } from '../http2/static-table.ts';
import { RpcError, StatusCode } from '../rpc/status.ts';
import { failureBlock, httpRejection } from './answers.ts';
import { type Encoding, isEncoding } from './compression.ts';
import type { MethodTable, MountedMethod } from './methods.ts';
import { parseTimeoutMs } from './deadlines.ts';

export interface Route {
  /** The method to call, or undefined if the request is rejected. */
  readonly mounted: MountedMethod | undefined;
  /** The encoded header block to send if the request is rejected. */
  readonly rejection: Buffer;
  readonly encoding: Encoding;
  /** The call's timeout from the `grpc-timeout` header, or Infinity if there is none. */
  readonly timeoutMs: number;
  readonly fields: readonly HeaderField[];
}

const none = Buffer.alloc(0);

/** Returns true if the request has a gRPC content type, even if it is otherwise malformed. */
export function isCall({ fields }: RequestHead): boolean {
  return isGrpc(valueOf(fields, 'content-type') ?? '');
}

export function readRoute(head: RequestHead, methods: MethodTable): Route {
  const { fields } = head;
  const refused = (rejection: Buffer): Route => ({
    mounted: undefined,
    rejection,
    encoding: 'identity',
    timeoutMs: 0,
    fields,
  });
  if (head.method !== 'POST') {
    const text = `http: method ${JSON.stringify(head.method)} is not allowed, it should be POST`;
    return refused(httpRejection(405, new RpcError(StatusCode.INTERNAL, text)));
  }
  const contentType = valueOf(fields, 'content-type') ?? '';
  if (!isGrpc(contentType)) {
    const text = `invalid gRPC request content-type ${JSON.stringify(contentType)}`;
    return refused(httpRejection(415, new RpcError(StatusCode.INVALID_ARGUMENT, text)));
  }
  const timeout = valueOf(fields, 'grpc-timeout');
  const timeoutMs = timeout === undefined ? Infinity : parseTimeoutMs(timeout);
  if (Number.isNaN(timeoutMs)) {
    return refused(httpRejection(400, new RpcError(StatusCode.INTERNAL, `malformed grpc-timeout: ${timeout}`)));
  }
  const mounted = methods.find(head.path);
  if (mounted instanceof RpcError) return refused(failureBlock(mounted, { alone: true }));
  const encoding = valueOf(fields, 'grpc-encoding') ?? 'identity';
  if (!isEncoding(encoding)) {
    const text = `grpc: Decompressor is not installed for grpc-encoding ${JSON.stringify(encoding)}`;
    return refused(failureBlock(new RpcError(StatusCode.UNIMPLEMENTED, text), { alone: true }));
  }
  return { mounted, rejection: none, encoding, timeoutMs, fields };
}

/**
 * Returns the first value of a request metadata key. The value of a binary (`-bin`) key is decoded from base64 to UTF-8
 * text.
 */
export function readMetadataValue({ fields }: Route, key: string): string | undefined {
  const value = valueOf(fields, key);
  return value !== undefined && key.endsWith('-bin') ? Buffer.from(value, 'base64').toString() : value;
}

function valueOf(fields: readonly HeaderField[], name: string): string | undefined {
  for (const field of fields) if (field.name === name) return field.value;
  return undefined;
}

function isGrpc(contentType: string): boolean {
  return /^application\/grpc(?:$|[+;])/.test(contentType);
}
