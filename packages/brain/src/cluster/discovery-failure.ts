/** The error for a new member that could not discover the other members. */
import { OperatingError } from '@flotilla/base';

export function discoveryFailed(why: string, cause?: unknown): OperatingError {
  const text = `the members of the cluster were not found: ${why}`;
  return new OperatingError('DISCOVERY_FAILED', text, cause === undefined ? {} : { cause });
}
