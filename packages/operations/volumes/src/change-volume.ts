/**
 * Updates a PersistentVolume with optimistic concurrency, and retries after conflicts, store leader elections and lost
 * connections.
 */
import { ApiError, type PersistentVolume, persistentVolumes } from '@flotilla/api';
import { isConflict, isTooManyRequests, isUnreachable } from '@flotilla/api-client';
import { findLastingProblem } from '@flotilla/base';
import type { QuietContext } from './context.ts';

const retrying = { pollMs: 250, stallMs: 60_000, retries: isTransient };

/**
 * Reads a PersistentVolume, applies `change` and writes the result, retrying on transient errors. A write whose
 * response was lost may have succeeded, so `change` must detect that it has already been applied.
 * @param change returns the updated volume, or undefined if nothing needs to be written
 * @returns the volume after the change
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
