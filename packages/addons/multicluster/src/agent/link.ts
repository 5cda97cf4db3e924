/**
 * This file maintains the agent's link to its parent cluster. The link consists of a tunnel to one of the parent's API
 * servers and an API client for that same server. When the tunnel's heartbeat fails, both switch to the next server, so
 * that no watch hangs on a dead connection.
 */
import { EventEmitter, once } from 'node:events';
import type { Duplex } from 'node:stream';
import { type ApiClient, type CallOptions, type Transport, clientOver, createApiClient } from '@flotilla/api-client';
import {
  type Clock,
  type Logger,
  OperatingError,
  createBackoff,
  errorCodeOf,
  errorMessageOf,
  isRecord,
  retry,
  systemRandomness,
  unlessAborted,
} from '@flotilla/base';
import { readJson } from '../clusters/json-http.ts';
import { socketPath } from '../clusters/names.ts';
import { accessAt } from '../membership/invitation.ts';
import type { Membership } from '../membership/membership.ts';
import { awaitAnswer, apiSender } from '../tunnel/http.ts';
import { runAgentEnd, tunnelProtocol } from '../tunnel/tunnel.ts';

export interface LinkOptions {
  readonly membership: Membership;
  readonly onVisit: (connection: Duplex) => void;
  /** Called with the new addresses when the parent's list of API servers changes. */
  readonly onServers: (servers: readonly string[]) => void;
  /**
   * Called with the reason when the connection to the parent cluster goes down or fails for a new reason. Called with
   * undefined when the connection is up again.
   */
  readonly onProblem: ((problem: string | undefined) => void) | undefined;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

export interface Link {
  /**
   * An API client for the parent cluster. While the link is down, its calls wait instead of failing, so that informers
   * resume as soon as the link is back and not after a long backoff.
   */
  readonly parent: ApiClient;
  /** Connects to the parent, and reconnects after failures, until the signal is aborted. */
  run(): Promise<void>;
}

const fieldManager = 'clusternet-agent';
const upgradeTimeoutMs = 10_000;
/**
 * The delay before the agent retries after the parent has rejected its token. It retries at all because a parent that
 * is restored from a backup may accept the token again.
 */
const revokedPauseMs = 30_000;

export function createLink({ membership, onVisit, onServers, onProblem, clock, logger, signal }: LinkOptions): Link {
  const events = new EventEmitter().setMaxListeners(0);
  let current: Transport | undefined;
  let { servers } = membership;

  const stayAt = async (server: string, socket: Duplex): Promise<void> => {
    const { transport } = createApiClient({
      ...accessAt(server, membership),
      transport: 'rest',
      fieldManager,
    });
    current = transport;
    events.emit('up');
    const learn = (announced: readonly string[]): void => {
      // Adopt the API server addresses that the parent announces only if they include the address of the current
      // connection. Otherwise the parent is behind NAT or a load balancer, and its own addresses would not work from
      // here.
      if (announced.includes(server) && announced.join() !== servers.join()) onServers((servers = announced));
    };
    try {
      await runAgentEnd(socket, { onVisit, onServers: learn, clock, signal });
    } finally {
      current = undefined;
      transport.close();
    }
  };

  const run = async (): Promise<void> => {
    const backoff = createBackoff({ initialMs: 100, maxMs: 2_000 }, systemRandomness);
    const reported = new Map<string, string>();
    let server = servers[Math.floor(systemRandomness.next() * servers.length)] ?? '';
    const stayLinked = async (): Promise<never> => {
      try {
        const socket = await openTunnel(server, membership, signal);
        logger.info('connected to the parent', { server });
        onProblem?.(undefined);
        reported.clear();
        backoff.reset();
        await stayAt(server, socket);
        throw new Error('the tunnel has closed');
      } catch (error) {
        if (signal.aborted) throw error;
        const reason = errorMessageOf(error);
        if (reported.get(server) !== reason) {
          reported.set(server, reason);
          logger.warn('no link to the parent', { server, reason });
          onProblem?.(`no link to the parent at ${server}: ${reason}`);
        }
        server = servers[(servers.indexOf(server) + 1) % servers.length] ?? '';
        throw error;
      }
    };
    const delayAfter = (error: unknown): number =>
      errorCodeOf(error) === 'TOKEN_REJECTED' ? revokedPauseMs : backoff.nextMs();
    // Only the abort ends the attempts.
    await retry(stayLinked, { clock, signal, delayAfter }).catch(() => undefined);
    onProblem?.(undefined);
  };

  const up = async (options: CallOptions): Promise<Transport> => {
    while (!current) await once(events, 'up', { signal: options.signal ?? signal });
    return current;
  };
  const transport: Transport = {
    protocol: () => 'rest',
    discover: async (options) => (await up(options)).discover(options),
    get: async (ref, options) => (await up(options)).get(ref, options),
    list: async (ref, options) => (await up(options)).list(ref, options),
    async *watch(ref, options) {
      yield* (await up(options)).watch(ref, options);
    },
    create: async (ref, body, options) => (await up(options)).create(ref, body, options),
    update: async (ref, body, options) => (await up(options)).update(ref, body, options),
    patch: async (ref, body, options) => (await up(options)).patch(ref, body, options),
    delete: async (ref, body, options) => (await up(options)).delete(ref, body, options),
    close: () => current?.close(),
  };
  return { parent: clientOver(transport, { fieldManager, fence: undefined }), run };
}

/**
 * Opens a tunnel connection to one of the parent's API servers with an HTTP upgrade.
 * @throws OperatingError `TOKEN_REJECTED` if the parent responds with 401
 * @throws Error if the connection fails, times out or is refused for another reason
 */
export async function openTunnel(server: string, membership: Membership, signal: AbortSignal): Promise<Duplex> {
  const sender = apiSender(accessAt(server, membership));
  const call = sender.send({
    path: socketPath(membership.name),
    headers: { connection: 'Upgrade', upgrade: tunnelProtocol },
  });
  const timer = setTimeout(() => call.destroy(new Error('the server does not answer')), upgradeTimeoutMs);
  try {
    const { response, connection } = await unlessAborted(awaitAnswer(call.end()), signal);
    if (connection) return connection;
    if (response.statusCode === 401)
      throw new OperatingError('TOKEN_REJECTED', 'the parent has removed this cluster; run `flotilla clusters leave`');
    const status = await readJson(response);
    throw new Error(isRecord(status) ? String(status['message']) : `status ${response.statusCode}`);
  } finally {
    clearTimeout(timer);
    sender.close();
  }
}
