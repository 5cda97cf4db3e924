/**
 * The tunnel between a hub and an agent. The agent opens it, by an HTTP upgrade at one of the parent's API servers. The hub opens a
 * stream for each visit, which carries an HTTP/1.1 connection to the agent and names no address. The heartbeat is a message with the
 * parent's addresses, which the agent answers. Any other bytes are a sign of life too, so a busy link does not look dead.
 */
import type { Duplex } from 'node:stream';
import { tooManyRequests } from '@flotilla/api';
import { type Clock, isHostAndPort, sleep } from '@flotilla/base';
import { createMultiplexer } from './multiplexer.ts';

export const tunnelProtocol = 'flotilla-tunnel.v1';
export const heartbeatMs = 4_000;
/** Each end closes the tunnel after this many silent periods. */
const maxMissed = 3;
const maxVisits = 1_000;

export interface HubEnd {
  /** False while the answer to a heartbeat is overdue. */
  readonly isResponsive: boolean;
  /** Call it every `heartbeatMs`. @param servers `host:port` of the parent's API servers */
  beat(servers: readonly string[]): void;
  /** Opens a connection for one visit. @throws ApiError TooManyRequests */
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
  /** Called at each heartbeat. */
  readonly onServers: (servers: readonly string[]) => void;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/** Resolves when the tunnel has closed, and with it all visits. */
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
  while (!ended.aborted && missed++ < maxMissed) await sleep(clock, heartbeatMs, ended);
  socket.destroy();
}
