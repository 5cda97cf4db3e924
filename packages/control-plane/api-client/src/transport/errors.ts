/**
 * Predicates that classify the errors of API calls. A call fails with `ApiError` (from @flotilla/api) if the server
 * rejected it, or with an `OperatingError` that has one of the codes below if there was no response.
 */
import { ApiError, isConflict, isReason } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import { apiUnreachable } from './unreachable.ts';

export { ApiError, isConflict };
export { apiUnreachable, apiUnreachableError } from './unreachable.ts';

/** The error code for a call that the server or the protocol does not support. */
export const apiUnimplemented = 'API_UNIMPLEMENTED';

export const isNotFound = (error: unknown): error is ApiError => isReason(error, 'NotFound');
export const isAlreadyExists = (error: unknown): error is ApiError => isReason(error, 'AlreadyExists');
export const isInvalid = (error: unknown): error is ApiError => isReason(error, 'Invalid');
export const isUnauthorized = (error: unknown): error is ApiError => isReason(error, 'Unauthorized');
export const isForbidden = (error: unknown): error is ApiError => isReason(error, 'Forbidden');
/** Returns true if the requested resourceVersion has been compacted. The caller must relist. */
export const isExpired = (error: unknown): error is ApiError => isReason(error, 'Expired') || isReason(error, 'Gone');
/**
 * Returns true if a write was rejected because another process is now the leader. The caller's term is over, and the
 * write must never be retried.
 */
export const isLeaderFenced = (error: unknown): error is ApiError => isReason(error, 'LeaderFenced');
export const isTooManyRequests = (error: unknown): error is ApiError => isReason(error, 'TooManyRequests');

/** Returns true if the requested resourceVersion is newer than the server's latest revision. */
export function isResourceVersionTooLarge(error: unknown): error is ApiError {
  if (!(error instanceof ApiError)) return false;
  const causes = error.status.details?.causes ?? [];
  return causes.some(({ reason }) => reason === 'ResourceVersionTooLarge');
}

/** Returns true if a create was rejected because the namespace is being deleted. */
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

/** Awaits a call and returns its result, or undefined if the call fails with NotFound. */
export function unlessNotFound<T>(call: Promise<T>): Promise<T | undefined> {
  return unless(isNotFound, call);
}

/** Awaits a call and returns its result, or undefined if the call fails with AlreadyExists. */
export function unlessAlreadyExists<T>(call: Promise<T>): Promise<T | undefined> {
  return unless(isAlreadyExists, call);
}

/** Awaits a call and returns its result, or undefined if the call fails with Forbidden. */
export function unlessForbidden<T>(call: Promise<T>): Promise<T | undefined> {
  return unless(isForbidden, call);
}

async function unless<T>(isExpected: (error: unknown) => boolean, call: Promise<T>): Promise<T | undefined> {
  try {
    return await call;
  } catch (error) {
    if (isExpected(error)) return undefined;
    throw error;
  }
}
