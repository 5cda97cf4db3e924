/** Stops a member exactly once: on request, or after a failure. */
import { type Logger, markHandled, errorMessageOf } from '@flotilla/base';

export interface Shutdown {
  /** Resolves when the member was closed. Rejects when a failure stopped it, or closing failed. */
  readonly stopped: Promise<void>;
  /** Reports a fatal error: stops the member and rejects `stopped`. */
  fail(error: Error): void;
  /** Sets the function that stops the member. If the member has already failed, it is called at once. */
  begin(stop: () => Promise<void>): void;
  close(): Promise<void>;
}

export function createShutdown(logger: Logger): Shutdown {
  let settle: { resolve(): void; reject(error: Error): void } = { resolve: () => undefined, reject: () => undefined };
  const stopped = new Promise<void>((resolve, reject) => {
    settle = { resolve, reject };
  });
  // Avoid an unhandled rejection if the caller ignores `stopped`. The failure is logged anyway.
  markHandled(stopped);
  let stop: (() => Promise<void>) | undefined;
  let stopping: Promise<void> | undefined;
  let failure: Error | undefined;
  const stopOnce = (): Promise<void> => (stopping ??= stop?.() ?? Promise.resolve());
  const stopFailed = async (error: Error): Promise<void> => {
    try {
      await stopOnce();
    } catch (stopError) {
      logger.error('the member did not shut down cleanly', { err: stopError });
    }
    settle.reject(error);
  };
  return {
    stopped,
    fail(error) {
      failure ??= error;
      if (stop) void stopFailed(failure);
    },
    begin(given) {
      stop = given;
      if (failure) void stopFailed(failure);
    },
    async close() {
      try {
        await stopOnce();
        settle.resolve();
      } catch (error) {
        settle.reject(failure ?? (error instanceof Error ? error : new Error(errorMessageOf(error))));
        throw error;
      }
    },
  };
}
