/** Keeps a client with the member on its own machine, where the death of another machine does not stall it. */
import { type Clock, type Logger, errorMessageOf } from '@flotilla/base';
import { RpcError, toId } from '@flotilla/wire';
import type { Endpoint, Endpoints } from './endpoints.ts';
import type { Cluster } from './maintenance-shapes.ts';

/** How often a client that had to leave the first endpoint asks whether it serves again. */
const checkPeriodMs = 500;
const checkTimeoutMs = 3_000;

/** The preferred endpoint does not serve, although it should. */
export interface EndpointOutage {
  /** Time since the client left it. */
  readonly durationMs: number;
  readonly reason: string;
}

type Condition = { readonly type: 'serves' | 'learner' } | { readonly type: 'fails'; readonly reason: string };

/**
 * Starts with the first endpoint, and returns to it after each failover, until the client is closed.
 * @returns a function that describes the present outage of that endpoint. Being a learner is none.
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
    // A member whose disk is full or hangs still knows its leader, but it can't catch up for a linearizable read.
    await endpoint.kv.Range({ key: Uint8Array.of(0), count_only: true }, limits);
    return { type: 'serves' };
  } catch (error) {
    if (error instanceof RpcError) return { type: 'fails', reason: error.message };
    throw error;
  }
}

const memberListPeriodMs = 10_000;

/** Adds the voters that join later to the endpoints, so that the client has others to use when the first one fails. */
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
