/** Changes a PersistentVolume by compare-and-swap, and carries on through an election or the loss of a connection. */
import { ApiError, type PersistentVolume, persistentVolumes } from '@flotilla/api';
import { isConflict, isTooManyRequests, isUnreachable } from '@flotilla/api-client';
import { findLastingProblem } from '../wait-until.ts';
import type { QuietContext } from './context.ts';

const retrying = { pollMs: 250, stallMs: 60_000, retries: isTransient };

/**
 * A write whose answer was lost may have happened, so `change` must recognize its own result.
 * @param change returns the new volume, or undefined if there is nothing to write
 * @returns the volume afterwards
 */
export async function changeVolume(
  context: QuietContext,
  name: string,
  change: (volume: PersistentVolume) => PersistentVolume | undefined,
): Promise<PersistentVolume> {
  const { api, signal } = context;
  const volumes = api.resource(persistentVolumes);
  let result: PersistentVolume | undefined;
  let failure: unknown;
  const attempt = async (): Promise<undefined> => {
    try {
      const current = await volumes.get({ name }, { signal });
      const changed = change(current);
      result = changed ? await volumes.update(changed, { signal }) : current;
    } catch (error) {
      failure = error;
      throw error;
    }
  };
  await findLastingProblem(context, attempt, retrying);
  if (result) return result;
  throw failure;
}

function isTransient(error: unknown): boolean {
  const isServerError = error instanceof ApiError && error.code >= 500;
  return isServerError || isConflict(error) || isUnreachable(error) || isTooManyRequests(error);
}
