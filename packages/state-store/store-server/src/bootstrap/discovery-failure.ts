/** The error for a new member that could not discover the other members. */
import { OperatingError } from '@flotilla/base';

export function discoveryFailed(why: string, cause?: unknown): OperatingError {
  const text = `cluster discovery failed: ${why}`;
  return new OperatingError('DISCOVERY_FAILED', text, cause === undefined ? {} : { cause });
}
