/** Brings results into a form that can be compared whole. */
import { errorCodeOf, errorMessageOf } from '@flotilla/base';

/** Returns the value as it is stored or sent: without prototypes, and without keys whose value is undefined. */
export function asJson(value: unknown): unknown {
  return value === undefined ? undefined : JSON.parse(JSON.stringify(value));
}

/** Returns `CODE message` of the error that `action` throws, or `accepted`. */
export function describeFailure(action: () => unknown): string {
  try {
    action();
    return 'accepted';
  } catch (error) {
    return `${errorCodeOf(error)} ${errorMessageOf(error)}`;
  }
}
