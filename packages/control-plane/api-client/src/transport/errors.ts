/**
 * The errors of a call: `ApiError` (from @flotilla/api) if the server rejected it, or `OperatingError` with the codes
 * below if there was no response. Callers match them with these predicates.
 */
import { ApiError, isConflict, isReason } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import { apiUnreachable } from './unreachable.ts';

export { ApiError, isConflict };
export { apiUnreachable, isAborted, apiUnreachableError } from './unreachable.ts';

/** The server or the protocol does not support the call. */
export const apiUnimplemented = 'API_UNIMPLEMENTED';

export const isNotFound = (error: unknown): error is ApiError => isReason(error, 'NotFound');
export const isAlreadyExists = (error: unknown): error is ApiError => isReason(error, 'AlreadyExists');
export const isInvalid = (error: unknown): error is ApiError => isReason(error, 'Invalid');
export const isUnauthorized = (error: unknown): error is ApiError => isReason(error, 'Unauthorized');
export const isForbidden = (error: unknown): error is ApiError => isReason(error, 'Forbidden');
/** The requested resourceVersion is compacted: relist. */
export const isExpired = (error: unknown): error is ApiError => isReason(error, 'Expired') || isReason(error, 'Gone');
/** Another process leads: the term is over, and the write must never be retried. */
export const isLeaderFenced = (error: unknown): error is ApiError => isReason(error, 'LeaderFenced');
export const isTooManyRequests = (error: unknown): error is ApiError => isReason(error, 'TooManyRequests');

/** The requested resourceVersion is ahead of the server. */
export function isResourceVersionTooLarge(error: unknown): error is ApiError {
  if (!(error instanceof ApiError)) return false;
  const causes = error.status.details?.causes ?? [];
  return causes.some(({ reason }) => reason === 'ResourceVersionTooLarge');
}

/** The namespace is being deleted: nothing can be created in it any more. */
export function isNamespaceTerminating(error: unknown): error is ApiError {
  if (!isForbidden(error)) return false;
  const causes = error.status.details?.causes ?? [];
  return causes.some(({ reason }) => reason === 'NamespaceTerminating');
}

export function isUnreachable(error: unknown): error is OperatingError {
  return error instanceof OperatingError && error.code === apiUnreachable;
}

export function isUnimplemented(error: unknown): error is OperatingError {
  return error instanceof OperatingError && error.code === apiUnimplemented;
}

/** The result of a call; undefined if it fails with NotFound. */
export async function unlessNotFound<T>(call: Promise<T>): Promise<T | undefined> {
  try {
    return await call;
  } catch (error) {
    if (isNotFound(error)) return undefined;
    throw error;
  }
}
