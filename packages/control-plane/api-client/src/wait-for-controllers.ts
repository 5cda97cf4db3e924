/** Waits for the result of work done by the cluster's controllers, which may run on another machine. */
import { ApiError, configMaps } from '@flotilla/api';
import type { ApiClient } from './client/client.ts';
import { type WaitContext, waitFor } from '@flotilla/base';

/**
 * The ConfigMap that is read to measure the API server's latency. Any user is allowed to request it, even if it does
 * not exist.
 */
const clusterInfo = { namespace: 'kube-public', name: 'cluster-info' };

/**
 * Waits for `work`, which depends on the controllers. The controllers report no progress, but they run on the same
 * machine as an API server, so the timeout is extended while the API server responds slowly. Throws the same errors as
 * `waitFor`.
 * @param missing a clause that describes what the controllers have not done yet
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
        // A 4xx error is ignored, because it still shows that the API server responds.
        if (!(error instanceof ApiError) || error.code >= 500) throw error;
      });
  let isFirstRound = true;
  return waitFor(
    context,
    work,
    async ({ measure }, signal) => {
      // Do not measure the API server's latency in the first polling round, because most waits end before the second
      // round.
      if (!isFirstRound) await measure(askServer(signal));
      isFirstRound = false;
      return missing;
    },
    { pollMs: 1_000 },
  );
}
