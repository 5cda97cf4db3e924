/** Changes a PersistentVolume by compare-and-swap, and carries on through an election or the loss of a connection. */
import { ApiError, type PersistentVolume, persistentVolumes } from '@flotilla/api';
import { isConflict, isTooManyRequests, isUnreachable } from '@flotilla/api-client';
import { sleep } from '@flotilla/base';
import type { QuietContext } from './context.ts';

const retryMs = 250;
const timeoutMs = 60_000;

/**
 * A write whose answer was lost may have happened, so `change` must recognize its own result.
 * @param change returns the new volume, or undefined if there is nothing to write
 * @returns the volume afterwards
 */
export async function changeVolume(
  { api, clock, signal }: QuietContext,
  name: string,
  change: (volume: PersistentVolume) => PersistentVolume | undefined,
): Promise<PersistentVolume> {
  const volumes = api.resource(persistentVolumes);
  const deadlineMs = clock.monotonicMs() + timeoutMs;
  for (;;) {
    try {
      const current = await volumes.get({ name }, { signal });
      const changed = change(current);
      return changed ? await volumes.update(changed, { signal }) : current;
    } catch (error) {
      signal.throwIfAborted();
      if (!isTransient(error) || clock.monotonicMs() > deadlineMs) throw error;
    }
    await sleep(clock, retryMs, signal);
  }
}

function isTransient(error: unknown): boolean {
  const isServerError = error instanceof ApiError && error.code >= 500;
  return isServerError || isConflict(error) || isUnreachable(error) || isTooManyRequests(error);
}
