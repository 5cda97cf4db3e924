/** Waits for something that the controllers of a cluster do, which may run on another machine. */
import { ApiError, configMaps } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { type WaitContext, waitFor } from '../wait-until.ts';

/** Anybody may read this ConfigMap, or learn that it does not exist. */
const clusterInfo = { namespace: 'kube-public', name: 'cluster-info' };

/**
 * The controllers show no progress, but they share their machine with an API server. So the wait lasts longer while that is slow.
 * @param missing a clause that says what the controllers have not done yet
 * @throws what `waitFor` throws
 */
export function waitForControllers<T>(
  context: WaitContext & { readonly api: ApiClient },
  missing: string,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const askServer = (signal: AbortSignal): Promise<unknown> =>
    context.api
      .resource(configMaps)
      .get(clusterInfo, { signal })
      .catch((error: unknown) => {
        // A refusal is an answer too.
        if (!(error instanceof ApiError) || error.code >= 500) throw error;
      });
  let isFirstRound = true;
  return waitFor(
    context,
    work,
    async ({ measure }, signal) => {
      // Most waits are over before the second round, and then cost no request.
      if (!isFirstRound) await measure(askServer(signal));
      isFirstRound = false;
      return missing;
    },
    { pollMs: 1_000 },
  );
}
