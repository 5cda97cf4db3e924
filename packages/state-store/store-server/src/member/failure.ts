/** Reports the failure that stops a member. It is reported once, and not at all while the member is closing. */
import { type Logger, errorMessageOf } from '@flotilla/base';

export interface Failure {
  readonly fail: (error: unknown) => void;
  /** Suppresses all further failure reports. Call this when the member begins to close. */
  silence(): void;
}

export function createFailure(options: {
  readonly logger: Logger;
  readonly onFailure: (error: Error) => void;
}): Failure {
  const { logger, onFailure } = options;
  let done = false;
  return {
    fail(error) {
      if (done) return;
      done = true;
      logger.error('stopping the member after a failure', { err: error });
      onFailure(error instanceof Error ? error : new Error(errorMessageOf(error)));
    },
    silence() {
      done = true;
    },
  };
}
