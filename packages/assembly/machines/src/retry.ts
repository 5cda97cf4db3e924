/** Repeats a step of a command that has failed only because the cluster is slow, or is electing a leader. */
import { ApiError } from '@flotilla/api';
import { isUnreachable } from '@flotilla/api-client';
import { errorCodeOf } from '@flotilla/base';
import { type WaitContext, waitUntil } from '@flotilla/cluster';

/** The code of an error that says that a server was reached, but is not able to answer now. */
export const serverUnavailable = 'SERVER_UNAVAILABLE';

const transientCodes: ReadonlySet<string | undefined> = new Set([
  serverUnavailable,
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

/** True if the same call may succeed later. A call to several servers may if it may at one of them. */
export function isTransient(error: unknown): boolean {
  if (error instanceof ApiError) return isUnavailableStatus(error.code);
  if (error instanceof Error && error.cause instanceof AggregateError && errorCodeOf(error) === 'DISCOVERY_FAILED')
    return error.cause.errors.some(isTransient);
  return isUnreachable(error) || transientCodes.has(errorCodeOf(error));
}

/**
 * @param step must be safe to repeat after any failure
 * @throws an error of the step that is not transient, and what `waitUntil` throws
 */
export async function retryWhileUnavailable<T>(context: WaitContext, step: () => Promise<T>): Promise<T> {
  let result!: T;
  await waitUntil(context, async () => void (result = await step()), { retries: isTransient });
  return result;
}
