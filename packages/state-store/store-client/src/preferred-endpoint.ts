/**
 * Makes a client prefer its first endpoint, the member on its own machine, so that the failure of another machine does
 * not stall the client.
 */
import { type Clock, type Logger, errorMessageOf } from '@flotilla/base';
import { RpcError, toId } from '@flotilla/wire';
import type { Endpoint, Endpoints } from './endpoints.ts';
import type { Cluster } from './maintenance-shapes.ts';

/** Milliseconds between checks of whether the first endpoint has recovered, while the client uses another endpoint. */
const checkPeriodMs = 500;
const checkTimeoutMs = 3_000;

/** Describes an ongoing failure of the preferred (first) endpoint. */
export interface EndpointOutage {
  /** Milliseconds since the client stopped using the preferred endpoint. */
  readonly durationMs: number;
  readonly reason: string;
}

type Condition = { readonly type: 'serves' | 'learner' } | { readonly type: 'fails'; readonly reason: string };

/**
 * Makes the client use the first endpoint, and return to it after each failover, until the client is closed.
 * @returns a function that describes that endpoint's current outage, if any. Being a learner does not count as an
 *   outage.
 */
export function preferFirst(endpoints: Endpoints, clock: Clock): () => EndpointOutage | undefined {
  const [first] = endpoints.all;
  if (!first) return () => undefined;
  const { closed } = endpoints;
  let condition: Condition = { type: 'serves' };
  let lastWellMs = 0;
  const check = async (): Promise<void> => {
    if (closed.aborted) return;
    condition = await examine(first, closed);
    if (condition.type === 'serves') return use('it serves again');
    if (condition.type === 'learner') lastWellMs = clock.monotonicMs();
    checkLater();
  };
  const checkLater = (): void => void clock.after(checkPeriodMs, () => void check(), { unref: true });
  const onLeft = (): void => {
    lastWellMs = clock.monotonicMs();
    checkLater();
  };
  const use = (reason: string): void => {
    endpoints.moveTo(first, reason);
    endpoints.moved.addEventListener('abort', onLeft, { once: true });
  };
  use('it is preferred');
  return () =>
    condition.type === 'fails' ? { durationMs: clock.monotonicMs() - lastWellMs, reason: condition.reason } : undefined;
}

async function examine(endpoint: Endpoint, signal: AbortSignal): Promise<Condition> {
  const limits = { timeoutMs: checkTimeoutMs, signal };
  try {
    await endpoint.connect({ timeoutMs: Infinity, signal });
    const { leader, isLearner } = await endpoint.maintenance.Status({}, limits);
    if (isLearner === true) return { type: 'learner' };
    if (toId(leader) === 0n) return { type: 'fails', reason: 'it has no leader' };
    // Also try a linearizable read. A member whose disk is full or stalled still knows its leader, but cannot catch up
    // to serve one.
    await endpoint.kv.Range({ key: Uint8Array.of(0), count_only: true }, limits);
    return { type: 'serves' };
  } catch (error) {
    if (error instanceof RpcError) return { type: 'fails', reason: error.message };
    throw error;
  }
}

const memberListPeriodMs = 10_000;

/**
 * Periodically adds the client URLs of new voters to the endpoints, so that the client can fail over to members that
 * joined after it started.
 */
export function learnMembers(
  endpoints: Endpoints,
  { cluster, clock, logger }: { readonly cluster: Cluster; readonly clock: Clock; readonly logger: Logger },
): void {
  const { closed } = endpoints;
  const learn = async (): Promise<void> => {
    try {
      const voters = (await cluster.memberList({ signal: closed })).filter(({ isLearner }) => !isLearner);
      for (const url of voters.flatMap(({ clientUrls }) => clientUrls)) endpoints.add(url);
    } catch (error) {
      logger.debug('failed to list the members', { reason: errorMessageOf(error) });
    }
    if (!closed.aborted) learnLater();
  };
  const learnLater = (): void => void clock.after(memberListPeriodMs, () => void learn(), { unref: true });
  learnLater();
}
