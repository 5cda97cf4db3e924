/** Defines the gRPC status codes, and `RpcError`, which carries a status from a handler to the client. */

export const StatusCode = {
  OK: 0,
  CANCELLED: 1,
  UNKNOWN: 2,
  INVALID_ARGUMENT: 3,
  DEADLINE_EXCEEDED: 4,
  NOT_FOUND: 5,
  ALREADY_EXISTS: 6,
  PERMISSION_DENIED: 7,
  RESOURCE_EXHAUSTED: 8,
  FAILED_PRECONDITION: 9,
  ABORTED: 10,
  OUT_OF_RANGE: 11,
  UNIMPLEMENTED: 12,
  INTERNAL: 13,
  UNAVAILABLE: 14,
  DATA_LOSS: 15,
  UNAUTHENTICATED: 16,
} as const;

export type StatusCode = (typeof StatusCode)[keyof typeof StatusCode];

/** The trailing metadata of a failed call. A key that ends in `-bin` has a binary value. */
export type Trailers = Readonly<Record<string, string | Uint8Array>>;

/**
 * The error for a call that ends with a status other than OK. Handlers throw it to set the status, and client calls
 * throw it on failure.
 */
export class RpcError extends Error {
  override readonly name = 'RpcError';
  readonly status: StatusCode;
  readonly trailers: Trailers;
  /** True if the call definitely did not reach a handler, so it is safe to retry even if it is not idempotent. */
  readonly wasNeverSent: boolean;

  constructor(
    status: StatusCode,
    message: string,
    options: { trailers?: Trailers; cause?: unknown; wasNeverSent?: boolean } = {},
  ) {
    super(message, 'cause' in options ? { cause: options.cause } : {});
    this.status = status;
    this.trailers = options.trailers ?? {};
    this.wasNeverSent = options.wasNeverSent ?? false;
  }
}

/** Returns true if `thrown` is an {@link RpcError} and, if `status` is given, has that status. */
export function isRpcError(thrown: unknown, status?: StatusCode): thrown is RpcError {
  return thrown instanceof RpcError && (status === undefined || thrown.status === status);
}

/**
 * Returns the error to record for a canceled call: `error` itself if it is an RpcError, and CANCELLED otherwise.
 * @param error the error that the call's handler threw, if any. It is never treated as a bug.
 */
export function cancelledError(error?: unknown): RpcError {
  return error instanceof RpcError ? error : new RpcError(StatusCode.CANCELLED, 'context canceled', { cause: error });
}
