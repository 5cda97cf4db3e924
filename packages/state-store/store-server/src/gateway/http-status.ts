/** Converts a failed call's error to an HTTP status and an error body, in the format of grpc-gateway. */
import { errorMessageOf } from '@flotilla/base';
import { RpcError, StatusCode } from '@flotilla/wire';

const {
  OK,
  CANCELLED,
  UNKNOWN,
  INVALID_ARGUMENT,
  DEADLINE_EXCEEDED,
  NOT_FOUND,
  ALREADY_EXISTS,
  PERMISSION_DENIED,
  UNAUTHENTICATED,
  RESOURCE_EXHAUSTED,
  FAILED_PRECONDITION,
  ABORTED,
  OUT_OF_RANGE,
  UNIMPLEMENTED,
  INTERNAL,
  UNAVAILABLE,
  DATA_LOSS,
} = StatusCode;

const httpStatuses: Readonly<Record<StatusCode, number>> = {
  [OK]: 200,
  [CANCELLED]: 499,
  [UNKNOWN]: 500,
  [INVALID_ARGUMENT]: 400,
  [DEADLINE_EXCEEDED]: 504,
  [NOT_FOUND]: 404,
  [ALREADY_EXISTS]: 409,
  [PERMISSION_DENIED]: 403,
  [UNAUTHENTICATED]: 401,
  [RESOURCE_EXHAUSTED]: 429,
  // This is deliberately not 412 Precondition Failed, which refers to conditional request headers such as If-Match.
  [FAILED_PRECONDITION]: 400,
  [ABORTED]: 409,
  [OUT_OF_RANGE]: 400,
  [UNIMPLEMENTED]: 501,
  [INTERNAL]: 500,
  [UNAVAILABLE]: 503,
  [DATA_LOSS]: 500,
};

export interface ErrorBody {
  readonly code: number;
  readonly message: string;
}

export function errorToHttpStatus(error: unknown): number {
  return httpStatuses[errorToStatusCode(error)];
}

export function toErrorBody(error: unknown): ErrorBody {
  return { code: errorToStatusCode(error), message: errorMessageOf(error) };
}

export function errorToStatusCode(error: unknown): StatusCode {
  return error instanceof RpcError ? error.status : INTERNAL;
}
