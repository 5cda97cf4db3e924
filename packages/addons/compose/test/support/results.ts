/** These test functions convert results into plain values that one assertion can compare. */
import { errorCodeOf, errorMessageOf } from '@flotilla/base';

/** Returns the value after a JSON round trip, which drops prototypes and keys whose value is undefined. */
export function asJson(value: unknown): unknown {
  return value === undefined ? undefined : JSON.parse(JSON.stringify(value));
}

/**
 * Runs `action` and returns the code and message of the error that it throws, as `CODE message`. Returns `accepted` if
 * it does not throw.
 */
export function describeFailure(action: () => unknown): string {
  try {
    action();
    return 'accepted';
  } catch (error) {
    return `${errorCodeOf(error)} ${errorMessageOf(error)}`;
  }
}
