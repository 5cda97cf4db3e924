/** Keeps a client with the member on its own machine, where the death of another machine does not stall it. */
import type { Clock } from '@flotilla/base';
import { RpcError, toId } from '@flotilla/wire';
import type { Endpoint, Endpoints } from './endpoints.ts';

/** How often a client that had to leave the first endpoint asks whether it serves again. */
const checkPeriodMs = 500;

/** Starts with the first endpoint, and returns to it after each failover, until the client is closed. */
export function preferFirst(endpoints: Endpoints, clock: Clock): void {
  const [first] = endpoints.all;
  if (!first || endpoints.all.length === 1) return;
  const { closed } = endpoints;
  const check = async (): Promise<void> => {
    if (closed.aborted) return;
    if (await serves(first, closed)) return use('it serves again');
    checkLater();
  };
  const checkLater = (): void => void clock.after(checkPeriodMs, () => void check(), { unref: true });
  const use = (reason: string): void => {
    endpoints.moveTo(first, reason);
    endpoints.moved.addEventListener('abort', checkLater, { once: true });
  };
  use('it is preferred');
}

async function serves(endpoint: Endpoint, signal: AbortSignal): Promise<boolean> {
  try {
    await endpoint.connect({ timeoutMs: Infinity, signal });
    const { leader, isLearner } = await endpoint.maintenance.Status({}, { timeoutMs: checkPeriodMs * 4, signal });
    return toId(leader) !== 0n && isLearner !== true;
  } catch (error) {
    if (error instanceof RpcError) return false;
    throw error;
  }
}
