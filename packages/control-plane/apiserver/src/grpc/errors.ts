/**
 * Converts API errors to gRPC errors. The Kubernetes Status is sent as JSON in a trailer, and the gRPC code is the
 * closest match for its reason.
 */
import { ApiError, type Status, type StatusReason } from '@flotilla/api';
import { RpcError, StatusCode, type Trailers } from '@flotilla/wire';
import { toFailure, plainFailure } from '../request/failure.ts';

const statusTrailer = 'flotilla-status-bin';

const codeOfReason: Readonly<Record<StatusReason, StatusCode>> = {
  Unauthorized: StatusCode.UNAUTHENTICATED,
  Forbidden: StatusCode.PERMISSION_DENIED,
  NotFound: StatusCode.NOT_FOUND,
  MethodNotAllowed: StatusCode.UNIMPLEMENTED,
  NotAcceptable: StatusCode.INVALID_ARGUMENT,
  AlreadyExists: StatusCode.ALREADY_EXISTS,
  Conflict: StatusCode.ABORTED,
  LeaderFenced: StatusCode.FAILED_PRECONDITION,
  Gone: StatusCode.OUT_OF_RANGE,
  Expired: StatusCode.OUT_OF_RANGE,
  RequestEntityTooLarge: StatusCode.RESOURCE_EXHAUSTED,
  UnsupportedMediaType: StatusCode.INVALID_ARGUMENT,
  Invalid: StatusCode.INVALID_ARGUMENT,
  TooManyRequests: StatusCode.RESOURCE_EXHAUSTED,
  BadRequest: StatusCode.INVALID_ARGUMENT,
  InternalError: StatusCode.INTERNAL,
  ServerTimeout: StatusCode.UNAVAILABLE,
  ServiceUnavailable: StatusCode.UNAVAILABLE,
  Timeout: StatusCode.DEADLINE_EXCEEDED,
};

/**
 * Converts an error that a handler threw to an RpcError.
 * @param onBug called for errors that are bugs in this server.
 */
export function toRpcError(thrown: unknown, onBug: (error: unknown) => void): RpcError {
  if (thrown instanceof RpcError) return thrown;
  const { error, isBug } = toFailure(thrown);
  if (isBug) onBug(thrown);
  const code = error.reason in codeOfReason ? codeOfReason[error.reason as StatusReason] : StatusCode.UNKNOWN;
  const trailers: Trailers = { [statusTrailer]: Buffer.from(JSON.stringify(error.status)) };
  return new RpcError(code, error.message, { trailers, cause: error });
}

/**
 * Maps gRPC codes to HTTP status codes for lease and election errors, which carry no Kubernetes Status. Codes that are
 * not listed map to 500.
 */
const httpStatusOfCode: Readonly<Partial<Record<StatusCode, number>>> = {
  [StatusCode.CANCELLED]: 499,
  // etcd's code for "not leader" and "no leader".
  [StatusCode.UNKNOWN]: 409,
  [StatusCode.INVALID_ARGUMENT]: 400,
  [StatusCode.DEADLINE_EXCEEDED]: 504,
  [StatusCode.NOT_FOUND]: 404,
  [StatusCode.PERMISSION_DENIED]: 403,
  [StatusCode.RESOURCE_EXHAUSTED]: 429,
  [StatusCode.FAILED_PRECONDITION]: 409,
  [StatusCode.OUT_OF_RANGE]: 400,
  [StatusCode.UNAVAILABLE]: 503,
};

/**
 * Converts any error that a handler throws to a Kubernetes Status. For an error from `toRpcError`, this is the Status
 * in its trailer.
 */
export function errorToStatus(thrown: unknown): Status {
  if (!(thrown instanceof RpcError)) return toFailure(thrown).error.status;
  if (thrown.cause instanceof ApiError) return thrown.cause.status;
  return plainFailure(httpStatusOfCode[thrown.status] ?? 500, thrown.message).status;
}
