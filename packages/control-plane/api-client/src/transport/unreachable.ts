/** The error for a call that got no response. */
import { OperatingError } from '@flotilla/base';

/** There was no connection, or it was lost before the response. A write may or may not have happened. */
export const apiUnreachable = 'API_UNREACHABLE';

export function apiUnreachableError(server: string, cause: unknown): OperatingError {
  const why = cause instanceof Error ? cause.message : String(cause);
  return new OperatingError(apiUnreachable, `the API server ${server} cannot be reached: ${why}`, { cause });
}

/** Whether the call ended because its own signal was aborted. */
export function isAborted(signal: AbortSignal | undefined): boolean {
  return signal?.aborted === true;
}
