/** Creates and classifies the errors of the store's client. */
import { OperatingError, errorCodeOf, findUnknownOptions, isRecord } from '@flotilla/base';
import type { StoreError, StoreErrorCode } from './api.ts';

/** Returns true for an error of the store's client that has one of `codes`, or any code if none is given. */
export function isStoreError(error: unknown, ...codes: readonly StoreErrorCode[]): error is StoreError {
  const code = errorCodeOf(error) ?? '';
  return codes.length === 0 ? code.startsWith('ETCD_') : codes.some((one) => one === code);
}

export function isOutage(error: unknown): boolean {
  return isStoreError(error, 'ETCD_UNAVAILABLE', 'ETCD_TIMEOUT', 'ETCD_NO_LEADER', 'ETCD_TOO_MANY_REQUESTS');
}

/** Returns true for the errors with which work ends when its signal is aborted. */
export function isInterruption(error: unknown): boolean {
  return isStoreError(error) || (isRecord(error) && error['name'] === 'AbortError');
}

export function storeError(code: StoreErrorCode, message: string, cause?: unknown): StoreError {
  return new OperatingError(code, message, cause === undefined ? undefined : { cause });
}

/** @throws StoreError `ETCD_INVALID_ARGUMENT` */
export function checkArgument(isValid: boolean, message: string): asserts isValid {
  if (!isValid) throw storeError('ETCD_INVALID_ARGUMENT', message);
}

/** @throws StoreError `ETCD_INVALID_ARGUMENT` if `options` has a key that is not `known` */
export function checkOptions<T extends object>(
  options: T | undefined,
  known: readonly (keyof T & string)[],
  path?: string,
): void {
  const problems = findUnknownOptions(options, known, path);
  checkArgument(problems.length === 0, problems.join('\n'));
}

export function checkPositiveInteger(value: number, name: string): void {
  checkArgument(Number.isSafeInteger(value) && value > 0, `${name} must be a positive integer, not ${value}`);
}

/** Returns the prefix of the keys that a lock or another recipe keeps under `name`. */
export function prefixOfName(name: string): string {
  checkArgument(typeof name === 'string' && name !== '', 'the name must be a string that is not empty');
  return `${name}/`;
}
