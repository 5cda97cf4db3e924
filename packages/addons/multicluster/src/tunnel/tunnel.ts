/**
 * This file implements both ends of the tunnel between a hub and an agent. The agent opens the tunnel with an HTTP
 * upgrade request to one of the parent's API servers. For each visit (a user's API request for the child cluster), the
 * hub opens a stream that carries an HTTP/1.1 connection to the agent. A stream has no destination address.
 *
 * The hub's heartbeat is a message with the parent's API server addresses, and the agent replies to it. Any other
 * received data also counts as a heartbeat, so that a busy link is not mistaken for a dead one.
 */
import type { Duplex } from 'node:stream';
import { tooManyRequests } from '@flotilla/api';
import { type Clock, isHostAndPort, repeat } from '@flotilla/base';
import { createMultiplexer } from './multiplexer.ts';

export const tunnelProtocol = 'flotilla-tunnel.v1';
export const heartbeatMs = 4_000;
/** The number of heartbeat intervals without any received data after which either end closes the tunnel. */
const maxMissed = 3;
const maxVisits = 1_000;

export interface HubEnd {
  /** False while the agent's reply to a heartbeat is overdue. */
  readonly isResponsive: boolean;
  /**
   * Sends a heartbeat, or closes the tunnel if the agent has missed too many. Call this method every `heartbeatMs`.
   * @param servers the `host:port` of each of the parent's API servers
   */
  beat(servers: readonly string[]): void;
  /**
   * Opens a stream to the agent for one forwarded request.
   * @throws ApiError TooManyRequests if `maxVisits` streams are already open
   */
  open(): Duplex;
  close(): void;
}

export function hubEnd(socket: Duplex, onClose: () => void): HubEnd {
  const streams = createMultiplexer(socket, {});
  let unanswered = 0;
  socket.on('data', () => (unanswered = 0)).once('close', onClose);
  return {
    get isResponsive() {
      return unanswered <= 1;
    },
    beat(servers) {
      if (++unanswered > maxMissed) socket.destroy();
      else streams.tell(servers.join());
    },
    open() {
      if (streams.streamCount >= maxVisits)
        throw tooManyRequests(`this cluster already has ${maxVisits} open requests`, 1);
      return streams.open();
    },
    close: () => socket.destroy(),
  };
}

export interface AgentEndOptions {
  readonly onVisit: (connection: Duplex) => void;
  /** Called at each heartbeat with the addresses of the parent's API servers. */
  readonly onServers: (servers: readonly string[]) => void;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** Runs the agent's end of a tunnel. Resolves when the tunnel has closed, which also closes all of its streams. */
export async function runAgentEnd(
  socket: Duplex,
  { onVisit, onServers, clock, signal }: AgentEndOptions,
): Promise<void> {
  const streams = createMultiplexer(socket, {
    onStream: onVisit,
    onMessage(servers) {
      streams.tell('');
      onServers(servers.split(',').filter(isHostAndPort));
    },
  });
  const closed = new AbortController();
  let missed = 0;
  socket.on('data', () => (missed = 0)).once('close', () => closed.abort());
  const ended = AbortSignal.any([signal, closed.signal]);
  await repeat(() => (missed++ < maxMissed ? undefined : 'stop'), { clock, signal: ended, periodMs: heartbeatMs });
  socket.destroy();
}
