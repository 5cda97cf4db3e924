/**
 * Implements the `--probe-nodes` flag of the proxy and the ingress controller, which probes other nodes to find the
 * ones that are suspected to be down.
 */
import type { ApiClient } from '@flotilla/api-client';
import { type Clock, type Logger, type Suspects, endAfter, endAll } from '@flotilla/base';
import type { StartedDaemon } from '@flotilla/base/daemon';
import { watchPeers } from './peer-health.ts';

interface SuspectsOptions {
  readonly isEnabled: boolean;
  readonly client: ApiClient;
  readonly nodeName?: string;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Starts a daemon with `start`. If `isEnabled` is set, the other nodes are probed for as long as the daemon runs, and
 * `suspects` tells the daemon which of them seem to be down.
 */
export async function withSuspects(
  { isEnabled, ...options }: SuspectsOptions,
  start: (suspects: Suspects | undefined) => Promise<StartedDaemon>,
): Promise<StartedDaemon> {
  if (!isEnabled) return start(undefined);
  const peers = watchPeers(options);
  const running = await start(peers).catch((error: unknown) => endAfter(error, [() => peers.close()]));
  return { ...running, close: () => endAll([() => running.close(), () => peers.close()]) };
}
