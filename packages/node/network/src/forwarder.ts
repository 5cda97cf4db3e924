/**
 * A TCP load balancer for backends on any machine: it forwards connections to live ones. It relies on one fact about
 * TLS: a client's first flight (its ClientHello) has no side effect. So until a backend has answered with a first byte,
 * the flight can be sent to another backend. The client does not notice a backend that refuses, resets or stays silent.
 * A backend that dies later costs the client a retry. While no backend is alive, clients are held for a while, because
 * at the start of a cluster they are up before the API servers.
 */
import { once } from 'node:events';
import { type AddressInfo, type Socket, createConnection, createServer } from 'node:net';
import { type Clock, type Logger, type Running, limitConnections, errorMessageOf } from '@flotilla/base';
import { type ListenAddress, listen } from './listen.ts';

interface Backend {
  readonly name: string;
  readonly host: string;
  readonly port: number;
}

export interface ForwarderOptions {
  /** Port 0 for any free one. */
  readonly listen: ListenAddress;
  /** The backends in the order in which a new connection tries them. */
  readonly backends: () => readonly Backend[];
  /** How long a backend may answer no new connection before the next one is tried, milliseconds. Default: 2,000. */
  readonly firstByteTimeoutMs?: number;
  /** How long a client is held while no backend answers, milliseconds. Default: 5,000. */
  readonly holdTimeoutMs?: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

export interface Forwarder extends Running {
  readonly host: string;
  readonly port: number;
  /** Names of the backends that have connections. */
  backendsInUse(): ReadonlySet<string>;
  /** Ends all connections to the backend of this name. Their clients reconnect. */
  disconnect(backend: string): void;
}

/**
 * Maximum size of a first flight; a ClientHello has a few hundred. Beyond this limit, nothing more is read from the
 * client until an answer comes.
 */
const firstFlightMaxBytes = 64 * 1024;

/** How long a silent client may keep its side open after the backend has closed. */
const lingerMs = 5000;

/** The pause after all backends have failed for a waiting client, milliseconds. */
const roundPauseMs = 25;

/** @throws OperatingError `PORT_IN_USE` */
export async function startForwarder(options: ForwarderOptions): Promise<Forwarder> {
  const { backends, logger } = options;
  const sockets = new Set<Socket>();
  const answering = new Map<Socket, string>();

  const track = (socket: Socket): Socket => {
    sockets.add(socket);
    socket.once('close', () => sockets.delete(socket));
    // An error on one side closes the other side, through the close event.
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
  /** Connection → the name of its backend. */
  readonly answering: Map<Socket, string>;
  /** Backend name → how many connections it has answered. */
  readonly answered: Map<string, number>;
  /** Makes a socket end with the forwarder. */
  track(socket: Socket): Socket;
  /** Keeps a client's connection from being displaced by a flood of new ones. */
  trust(client: Socket): void;
}

/** Sends the client's first flight to one candidate after the other, and joins the client to the first one that answers. */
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
  // A client that leaves during the handshake gets no answer.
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
    const attempt = track(
      createConnection({ host: candidate.host, port: candidate.port, noDelay: true, allowHalfOpen: true }),
    );
    backend = attempt;
    let answeredBefore = answered.get(candidate.name);
    // A backend that answers others is busy, not dead. Starting over would only add to its work.
    const timer = clock.every(firstByteTimeoutMs, () => {
      // The only backend keeps a connection that it has accepted: it may be slow, and there is no better one.
      const hasAlternative = candidates.length > 1 || attempt.connecting;
      if (hasAlternative && answered.get(candidate.name) === answeredBefore) attempt.destroy();
      answeredBefore = answered.get(candidate.name);
    });
    for (const bytes of flight) attempt.write(bytes);
    attempt.once('data', (first) => {
      answering.set(attempt, candidate.name);
      answered.set(candidate.name, (answered.get(candidate.name) ?? 0) + 1);
      timer.cancel();
      // From here on the backend knows better whether the client has authenticated, and closes it if need be.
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
