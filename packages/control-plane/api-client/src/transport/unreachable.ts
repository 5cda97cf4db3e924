/** Defines the error that is thrown when an API call gets no response. */
import { OperatingError } from '@flotilla/base';

/**
 * The error code for a call that could not connect, or lost its connection before the response arrived. A write may or
 * may not have been applied.
 */
export const apiUnreachable = 'API_UNREACHABLE';

export function apiUnreachableError(server: string, cause: unknown): OperatingError {
  const why = cause instanceof Error ? cause.message : String(cause);
  return new OperatingError(apiUnreachable, `the API server ${server} cannot be reached: ${why}`, { cause });
}

/** Returns true if the signal exists and has been aborted. */
export function isAborted(signal: AbortSignal | undefined): boolean {
  return signal?.aborted === true;
}
