/** The loop in which the ingress controller rebuilds its routes after a change. */
import { type Clock, type Logger, type Timer, errorMessageOf } from '@flotilla/base';

/** The time until the next sync while something is amiss, as when another program has a port. */
const retryMs = 10_000;

interface SyncLoopOptions {
  /** Nothing is scheduled while this is false. */
  readonly isSynced: () => boolean;
  readonly signal: AbortSignal;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Runs `settle`, one call at a time, and again after `retryMs` if it fails or returns true. */
export function createSyncLoop(settle: () => Promise<boolean>, { isSynced, signal, clock, logger }: SyncLoopOptions) {
  let retry: Timer | undefined;
  let scheduled = false;
  let settling = Promise.resolve();
  /** A burst of changes causes only one rebuild of the table. */
  const schedule = (): void => {
    if (scheduled || !isSynced()) return;
    scheduled = true;
    settling = settling.then(async () => {
      scheduled = false;
      retry?.cancel();
      const repeats = await settle().catch((error: unknown) => {
        if (!signal.aborted) logger.warn('failed to sync Ingresses', { reason: errorMessageOf(error) });
        return true;
      });
      if (repeats) retry = clock.after(retryMs, schedule, { unref: true });
    });
  };
  const stop = async (): Promise<void> => {
    await settling;
    retry?.cancel();
  };
  return { schedule, stop };
}
