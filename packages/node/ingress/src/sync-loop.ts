/** The loop in which the ingress controller rebuilds its routes after a change. */
import { type Clock, type Logger, type Timer, createLock, errorMessageOf } from '@flotilla/base';

/**
 * The delay before the next sync while a problem persists, for example while another program is using one of the ports.
 */
const problemResyncMs = 10_000;

interface SyncLoopOptions {
  /** Returns true once the informers have synced. Until then, `schedule` does nothing. */
  readonly isSynced: () => boolean;
  readonly signal: AbortSignal;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Creates a loop that runs `settle` on demand, one call at a time. If `settle` fails or returns true, it runs again
 * after `problemResyncMs`.
 */
export function createSyncLoop(settle: () => Promise<boolean>, { isSynced, signal, clock, logger }: SyncLoopOptions) {
  let retry: Timer | undefined;
  let scheduled = false;
  const withLock = createLock();
  /** Schedules a sync. A burst of changes causes only one rebuild of the route table. */
  const schedule = (): void => {
    if (scheduled || !isSynced()) return;
    scheduled = true;
    void withLock(async () => {
      scheduled = false;
      retry?.cancel();
      const repeats = await settle().catch((error: unknown) => {
        if (!signal.aborted) logger.warn('failed to sync Ingresses', { reason: errorMessageOf(error) });
        return true;
      });
      if (repeats) retry = clock.after(problemResyncMs, schedule, { unref: true });
    });
  };
  const stop = (): Promise<void> => withLock(() => retry?.cancel());
  return { schedule, stop };
}
