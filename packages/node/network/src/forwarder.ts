/**
 * A TCP load balancer that forwards connections to live backends on any machine. It relies on a property of TLS: a
 * client's first flight (its ClientHello) has no side effects. So until a backend has sent its first byte, the flight
 * can be replayed to another backend, and the client does not notice a backend that refuses, resets or stays silent. If
 * a backend dies later, the client must reconnect. While no backend is alive, clients are kept waiting for a while,
 * because at the start of a cluster they are up before the API servers.
 */
import { once } from 'node:events';
import { type AddressInfo, type Socket, createConnection, createServer } from 'node:net';
import { type Clock, type Logger, type Running, limitConnections, errorMessageOf } from '@flotilla/base';
import { type ListenAddress, listen } from './listen.ts';

interface Backend {
  readonly name: string;
  readonly host: string;
  readonly port: number;
  /** The source address of connections to the backend. Default: the route's. */
  readonly localAddress?: string;
}

export interface ForwarderOptions {
  /** The address to listen on. Port 0 picks a free port. */
  readonly listen: ListenAddress;
  /** Returns the backends in the order in which a new connection tries them. */
  readonly backends: () => readonly Backend[];
  /**
   * Milliseconds to wait for a backend's first byte before trying the next backend. The wait is extended while the
   * backend responds to other new connections. Default: 2,000.
   */
  readonly firstByteTimeoutMs?: number;
  /** Milliseconds for which a client is kept waiting while no backend responds. Default: 5,000. */
  readonly holdTimeoutMs?: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface Forwarder extends Running {
  readonly host: string;
  readonly port: number;
  /** Returns the names of the backends that currently have established connections. */
  backendsInUse(): ReadonlySet<string>;
  /** Ends all connections to the backend of this name. Their clients reconnect. */
  disconnect(backend: string): void;
}

/**
 * The maximum number of bytes buffered from a client before a backend has responded. A TLS ClientHello has a few
 * hundred. At this limit, reading from the client pauses until a backend responds.
 */
const firstFlightMaxBytes = 64 * 1024;

/** How long a silent client may keep its side open after the backend has closed. */
const lingerMs = 5000;

/** The pause, in milliseconds, before a waiting client tries all backends again after each of them has failed. */
const roundPauseMs = 25;

/**
 * Starts the forwarding load balancer.
 * @throws OperatingError `PORT_IN_USE` if the address is already in use
 */
export async function startForwarder(options: ForwarderOptions): Promise<Forwarder> {
  const { backends, logger } = options;
  const sockets = new Set<Socket>();
  const answering = new Map<Socket, string>();

  const track = (socket: Socket): Socket => {
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
    // An error is only logged: it is followed by a `close` event, whose handler closes the other side.
    socket.on('error', (error) => logger.debug('forwarded connection broke', { reason: errorMessageOf(error) }));
    return socket;
  };

  const server = createServer({ allowHalfOpen: true, noDelay: true }, (client) => {
    track(client);
    forwardToFirstLive(client, backends(), forwarding);
  });

  const connections = limitConnections(server, { name: 'API load balancer', isProxy: true, logger });
  const forwarding: Forwarding = { ...options, answering, answered: new Map(), track, trust: connections.trust };

  await listen(server, options.listen);
  const { address: host, port } = server.address() as AddressInfo;
  const stopped = once(server, 'close').then(() => undefined);
  return {
    host,
    port,
    stopped,
    backendsInUse: () => new Set(answering.values()),
    disconnect(backend) {
      for (const [socket, name] of answering) if (name === backend) socket.destroy();
    },
    async close() {
      if (server.listening) server.close();
      for (const socket of sockets) socket.destroy();
      await stopped;
    },
  };
}

/** The state that all clients of one forwarder share. */
interface Forwarding extends ForwarderOptions {
  /** Maps each backend connection that has responded to the name of its backend. */
  readonly answering: Map<Socket, string>;
  /** Maps a backend's name to the number of connections to which it has responded so far. */
  readonly answered: Map<string, number>;
  /** Registers a socket so that it is destroyed when the forwarder closes. */
  track(socket: Socket): Socket;
  /** Protects a client's connection from being evicted by a flood of new connections. */
  trust(client: Socket): void;
}

/**
 * Sends the client's first bytes (its TLS ClientHello) to one backend after another, and connects the client to the
 * first backend that responds.
 */
function forwardToFirstLive(client: Socket, candidates: readonly Backend[], forwarding: Forwarding): void {
  const { answering, answered, track, trust, clock, logger } = forwarding;
  const { firstByteTimeoutMs = 2000, holdTimeoutMs = 5000 } = forwarding;
  const flight: Buffer[] = [];
  let flightBytes = 0;
  let backend: Socket | undefined;
  const collect = (bytes: Buffer): void => {
    flight.push(bytes);
    flightBytes += bytes.length;
    if (flightBytes >= firstFlightMaxBytes) client.pause();
    backend?.write(bytes);
  };
  client.on('data', collect);
  client.once('close', () => backend?.destroy());
  // If the client closes its side before any backend has responded, drop the connection.
  const leave = (): void => void client.destroy();
  client.once('end', leave);

  const givenUpMs = clock.monotonicMs() + holdTimeoutMs;
  const tryNext = (index: number): void => {
    if (client.destroyed) return;
    const candidate = candidates[index];
    if (!candidate) {
      if (clock.monotonicMs() >= givenUpMs) client.destroy();
      else clock.after(roundPauseMs, () => tryNext(0), { unref: true });
      return;
    }
    const { name: _, ...target } = candidate;
    const attempt = track(createConnection({ ...target, noDelay: true, allowHalfOpen: true }));
    backend = attempt;
    let answeredBefore = answered.get(candidate.name);
    // Give up on this backend only if it has not responded to any other connection either. Otherwise it is busy rather
    // than dead, and reconnecting would only add to its load.
    const timer = clock.every(firstByteTimeoutMs, () => {
      // Keep an established connection if there is only one backend: it may just be slow, and there is no alternative.
      const hasAlternative = candidates.length > 1 || attempt.connecting;
      if (hasAlternative && answered.get(candidate.name) === answeredBefore) attempt.destroy();
      answeredBefore = answered.get(candidate.name);
    });
    for (const bytes of flight) attempt.write(bytes);
    attempt.once('data', (first) => {
      answering.set(attempt, candidate.name);
      answered.set(candidate.name, (answered.get(candidate.name) ?? 0) + 1);
      timer.cancel();
      // During a connection flood, the listener closes connections to make room. Exempt this one. From now on the
      // backend knows whether the client has authenticated, and closes the connection if necessary.
      trust(client);
      attempt.once('end', () => client.setTimeout(lingerMs, () => client.destroy()));
      client.off('data', collect);
      client.off('end', leave);
      client.write(first);
      client.pipe(attempt);
      attempt.pipe(client);
    });
    attempt.once('close', () => {
      timer.cancel();
      if (answering.delete(attempt)) {
        client.destroy();
        return;
      }
      logger.debug('backend failed; trying the next', { backend: candidate.name });
      tryNext(index + 1);
    });
  };
  tryNext(0);
}
