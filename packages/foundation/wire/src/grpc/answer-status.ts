/**
 * Determines the final gRPC status of a call on the client, from the response trailers, the HTTP status or an HTTP/2
 * stream reset.
 */
import type { HeaderField } from '../http2/static-table.ts';
import { RpcError, StatusCode, type Trailers } from '../rpc/status.ts';

/** The header fields that belong to the gRPC protocol itself. They are not passed to the caller as custom trailers. */
const ownNames: ReadonlySet<string> = new Set(['grpc-status', 'grpc-message', 'content-type']);

/** Returns the error that a response's trailers describe, or undefined if the status is OK. */
export function statusOfTrailers(fields: readonly HeaderField[], httpStatus: string): RpcError | undefined {
  const text = findHeaderValue(fields, 'grpc-status');
  if (text === undefined) return withoutStatus(httpStatus);
  if (text === '0') return undefined;
  return new RpcError(toStatusCode(Number(text)), percentDecode(findHeaderValue(fields, 'grpc-message') ?? ''), {
    trailers: trailersOf(fields),
  });
}

/** Returns the error for a response that ended without a gRPC status, such as one from a plain HTTP proxy. */
export function withoutStatus(httpStatus: string): RpcError {
  if (httpStatus === '200') return new RpcError(StatusCode.INTERNAL, 'grpc: the response ended without a status');
  const status = statusesOfHttp[httpStatus] ?? StatusCode.UNKNOWN;
  return new RpcError(status, `grpc: unexpected HTTP status ${httpStatus}`);
}

/** Returns the error for a stream that the server reset with the given HTTP/2 error code. */
export function statusOfReset(code: number): RpcError {
  return new RpcError(statusesOfResets[code] ?? StatusCode.INTERNAL, `grpc: the server reset the stream (${code})`);
}

export function findHeaderValue(fields: readonly HeaderField[], key: string): string | undefined {
  return fields.find(({ name }) => name === key)?.value;
}

const statusesOfHttp: Readonly<Record<string, StatusCode>> = {
  400: StatusCode.INTERNAL,
  401: StatusCode.UNAUTHENTICATED,
  403: StatusCode.PERMISSION_DENIED,
  404: StatusCode.UNIMPLEMENTED,
  429: StatusCode.UNAVAILABLE,
  502: StatusCode.UNAVAILABLE,
  503: StatusCode.UNAVAILABLE,
  504: StatusCode.UNAVAILABLE,
};

/**
 * Maps HTTP/2 error codes to gRPC statuses. The keys are REFUSED_STREAM (7), CANCEL (8), ENHANCE_YOUR_CALM (11) and
 * INADEQUATE_SECURITY (12).
 */
const statusesOfResets: Readonly<Record<number, StatusCode>> = {
  7: StatusCode.UNAVAILABLE,
  8: StatusCode.CANCELLED,
  11: StatusCode.RESOURCE_EXHAUSTED,
  12: StatusCode.PERMISSION_DENIED,
};

const knownStatuses: ReadonlySet<number> = new Set(Object.values(StatusCode));

/** Converts a number to a gRPC status code. Returns UNKNOWN for a code that gRPC does not define. */
export function toStatusCode(code: number): StatusCode {
  return knownStatuses.has(code) ? (code as StatusCode) : StatusCode.UNKNOWN;
}

function trailersOf(fields: readonly HeaderField[]): Trailers {
  const trailers: Record<string, string | Uint8Array> = {};
  for (const { name, value } of fields) {
    if (name.startsWith(':') || ownNames.has(name) || name in trailers) continue;
    trailers[name] = name.endsWith('-bin') ? Buffer.from(value, 'base64') : value;
  }
  return trailers;
}

/** Decodes a percent-encoded `grpc-message` value. A value that is not validly encoded is returned unchanged. */
function percentDecode(text: string): string {
  try {
    return decodeURIComponent(text);
  } catch {
    return text;
  }
}
