/** `--probe-nodes` of the proxy and the ingress controller. */
import type { ApiClient } from '@flotilla/api-client';
import { type Clock, type Logger, type Suspects, endAfter, endAll } from '@flotilla/base';
import type { Shared, StartedDaemon } from '../../manager/component.ts';

interface SuspectsOptions {
  readonly isEnabled: boolean;
  readonly client: ApiClient;
  readonly nodeName?: string;
  readonly shared: Shared;
  readonly clock: Clock;
  readonly logger: Logger;
}

/** Probes the nodes for as long as the daemon runs, unless one that it waits for does so in this process. */
export async function withSuspects(
  { isEnabled, shared, ...options }: SuspectsOptions,
  start: (suspects: Suspects | undefined) => Promise<StartedDaemon>,
): Promise<StartedDaemon> {
  if (!isEnabled) return start(undefined);
  if (shared.suspects) return start(shared.suspects);
  const peers = (await import('@flotilla/network')).watchPeers(options);
  const running = await start(peers).catch((error: unknown) => endAfter(error, [() => peers.close()]));
  return { ...running, shared: { suspects: peers }, close: () => endAll([() => running.close(), () => peers.close()]) };
}
