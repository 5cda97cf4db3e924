/**
 * Words a failed API call for a person. It recognizes an error by its name and code, and not by its class, because
 * `flotilla/cluster` gets its errors from the separate bundle of `flotilla/client`.
 */
import type { ApiError } from '@flotilla/api';
import { OperatingError, errorCodeOf, errorMessageOf } from '@flotilla/base';
import { apiUnreachable } from './unreachable.ts';

/**
 * Converts an ApiError to an OperatingError whose code is the reason of its Status, such as `NotFound`, and adds a hint
 * to `API_UNREACHABLE`. Any other error is returned as it is.
 */
export function explainApiError(cause: unknown): unknown {
  if (errorCodeOf(cause) === apiUnreachable)
    return new OperatingError(apiUnreachable, `${errorMessageOf(cause)}. Is the cluster up?`, { cause });
  if (!(cause instanceof Error) || cause.name !== 'ApiError') return cause;
  const { code, reason, status } = cause as ApiError;
  const text = status.message ?? '';
  // The message of a 5xx response can be as uninformative as "connection timed out".
  const parts = [code >= 500 || text === '' ? `the API server answered ${code}` : '', text];
  return new OperatingError(reason || `HTTP_${code}`, parts.filter((part) => part !== '').join(': '), { cause });
}

export function throwExplained(error: unknown): never {
  throw explainApiError(error);
}
