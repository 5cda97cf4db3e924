/** Retries a step of a command if it failed only because the cluster is slow or is electing a leader. */
import { ApiError } from '@flotilla/api';
import { isUnreachable } from '@flotilla/api-client';
import { errorCodeOf } from '@flotilla/base';
import { type WaitContext, waitUntil } from '@flotilla/cluster';

/** The error code for a server that was reached but is temporarily unable to handle the request. */
export const serverUnavailable = 'SERVER_UNAVAILABLE';

const transientCodes: ReadonlySet<string | undefined> = new Set([
  serverUnavailable,
  'CERTIFICATE_REQUEST_GONE',
  'CLUSTER_UNREACHABLE',
  'ECONNRESET',
  'ETCD_NO_LEADER',
  'ETCD_TIMEOUT',
  'ETCD_TOO_MANY_REQUESTS',
  'ETCD_UNAVAILABLE',
  'ETCD_UNKNOWN_OUTCOME',
]);

export function isUnavailableStatus(status: number): boolean {
  return status === 429 || status >= 500;
}

/**
 * Returns true if retrying the failed call may succeed. An error from a call to several servers is transient if the
 * error from any one of them is.
 */
export function isTransient(error: unknown): boolean {
  if (error instanceof ApiError) return isUnavailableStatus(error.code);
  if (error instanceof Error && error.cause instanceof AggregateError && errorCodeOf(error) === 'DISCOVERY_FAILED')
    return error.cause.errors.some(isTransient);
  return isUnreachable(error) || transientCodes.has(errorCodeOf(error));
}

/**
 * Runs `step`, and retries it for as long as it fails with a transient error.
 * @param step must be safe to repeat after any failure
 * @throws any non-transient error of `step`, and the errors of `waitUntil`
 */
export async function retryWhileUnavailable<T>(context: WaitContext, step: () => Promise<T>): Promise<T> {
  let result!: T;
  await waitUntil(context, async () => void (result = await step()), { retries: isTransient });
  return result;
}
