/** Converts any thrown error into the Status that is returned to the client. */
import { OperatingError } from '@flotilla/base';
import {
  ApiError,
  internalError,
  requestEntityTooLarge,
  serviceUnavailable,
  timeout,
  tooManyRequests,
} from '@flotilla/api';

/** Maps the error codes of the store client to API errors. All other codes become internal errors. */
const storeErrors: Readonly<Record<string, (message: string) => ApiError>> = {
  ETCD_UNKNOWN_OUTCOME: (message) => timeout(message, 1),
  ETCD_TIMEOUT: (message) => timeout(message, 1),
  ETCD_CANCELLED: () => timeout('request did not complete within the allotted timeout', 1),
  ETCD_UNAVAILABLE: serviceUnavailable,
  ETCD_NO_LEADER: serviceUnavailable,
  ETCD_TOO_MANY_REQUESTS: (message) => tooManyRequests(message, 1),
  ETCD_REQUEST_TOO_LARGE: requestEntityTooLarge,
};

export interface Failure {
  readonly error: ApiError;
  /**
   * True if the error is a bug in this server, and not caused by the client or the store. It must then be logged as an
   * error.
   */
  readonly isBug: boolean;
}

export function toFailure(thrown: unknown): Failure {
  if (thrown instanceof ApiError) return { error: thrown, isBug: false };
  if (!(thrown instanceof OperatingError)) return { error: internalError(thrown), isBug: true };
  const known = storeErrors[thrown.code];
  return { error: known ? known(thrown.message) : internalError(thrown), isBug: false };
}

/** Builds an error whose Status has no reason, for HTTP codes that the `api` package has no error builder for. */
export function plainFailure(code: number, message: string): ApiError {
  return new ApiError({ kind: 'Status', apiVersion: 'v1', metadata: {}, status: 'Failure', message, code });
}
