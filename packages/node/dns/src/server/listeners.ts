/** Listens for DNS queries on one port, over both UDP and TCP. */
import { type Socket as DatagramSocket, type SocketOptions, createSocket } from 'node:dgram';
import { once } from 'node:events';
import { type Server, type Socket, createServer } from 'node:net';
import { type EndStep, type Logger, errorCodeOf, limitConnections, errorMessageOf } from '@flotilla/base';
import { type Client, readMessages, withLength } from '../protocol/transports.ts';
import type { Responder } from './responder.ts';

export interface ListenOptions {
  readonly address: string;
  /** The port to listen on. 0 picks a free port. */
  readonly port: number;
  readonly responder: Responder;
  readonly logger: Logger;
}

export interface Listeners {
  readonly port: number;
  readonly close: EndStep;
}

/** The size of the UDP socket's kernel buffer, which holds the queries that arrive while this process is busy. */
const receiveBufferBytes = 1024 * 1024;
const connectionsPerClientMax = 1_000;
/** A TCP client is disconnected if more than this many bytes of responses are waiting to be sent to it. */
const unsentMaxBytes = 128 * 1024;
/** The time after which an idle TCP connection is closed. RFC 7766 recommends a few seconds. */
const idleMs = 10_000;

/** Binds the port for UDP and TCP, and starts answering queries. Rejects with Node.js system errors, e.g. `EACCES`. */
export async function listen(options: ListenOptions): Promise<Listeners> {
  const sockets = await takePort(options.port, options.address);
  return { port: portOf(sockets.server), close: serveDnsQueries(sockets, options) };
}

/** Answers the queries that arrive on already bound sockets. Returns a function that closes the sockets. */
export function serveDnsQueries(
  { server, datagrams }: Sockets,
  { responder, logger }: Pick<ListenOptions, 'responder' | 'logger'>,
): EndStep {
  /** Logs an error that occurred while a query was handled, so that an unusual query cannot crash the server. */
  const fail = (error: unknown): void => logger.warn('failed to answer a query', { reason: errorMessageOf(error) });
  const answer = (message: Buffer, client: Client, send: (reply: Buffer | undefined) => void): void => {
    try {
      const reply = responder.respond(message, client);
      // Most responses are available synchronously. They are sent immediately, without going through a promise.
      if (reply instanceof Promise) reply.then(send).catch(fail);
      else send(reply);
    } catch (error) {
      fail(error);
    }
  };
  datagrams.on('error', (error) => logger.warn('UDP socket error', { reason: errorMessageOf(error) }));
  let closed = false;
  datagrams.on('message', (message, from) => {
    // Ignore datagrams from port 0, which a raw socket can send, because Node throws when a reply is sent to that port.
    if (from.port === 0) return;
    answer(message, { protocol: 'udp', address: from.address }, (reply) => {
      if (reply && !closed) datagrams.send(reply, from.port, from.address);
    });
  });
  const clients = limitConnections(server, { name: 'DNS', maxPerClient: connectionsPerClientMax, logger });
  server.on('connection', (client: Socket) => {
    client.allowHalfOpen = true;
    client.setTimeout(idleMs, () => client.destroy());
    client.on('error', () => client.destroy());
    let unanswered = 0;
    // A client may half-close the connection after its last query, so the server closes its side only after it has sent
    // all responses.
    const endIfDone = (): void => {
      if (client.readableEnded && unanswered === 0) client.end();
    };
    client.once('end', endIfDone);
    readMessages(client, (message) => {
      if (client.destroyed) return;
      unanswered++;
      answer(message, { protocol: 'tcp', address: client.remoteAddress ?? '' }, (reply) => {
        unanswered--;
        if (client.writableLength > unsentMaxBytes) client.destroy();
        if (reply && client.writable) client.write(withLength(reply));
        endIfDone();
      });
    });
  });
  return async () => {
    closed = true;
    clients.destroyAll();
    datagrams.close();
    await closeServer(server);
  };
}

export interface Sockets {
  readonly server: Server;
  readonly datagrams: DatagramSocket;
}

/**
 * Binds the same port for TCP and UDP. If `wanted` is 0, the kernel picks a port that is free for TCP, and the function
 * retries if that port is in use for UDP.
 */
async function takePort(wanted: number, address: string): Promise<Sockets> {
  const server = await listenTcp(wanted, address);
  const port = portOf(server);
  try {
    return { server, datagrams: await bindUdp(port, address) };
  } catch (error) {
    await closeServer(server);
    if (wanted === 0 && errorCodeOf(error) === 'EADDRINUSE') return takePort(wanted, address);
    throw error;
  }
}

async function listenTcp(port: number, host: string): Promise<Server> {
  const server = createServer({ noDelay: true }).listen({ port, host });
  await once(server, 'listening');
  return server;
}

async function bindUdp(port: number, address: string): Promise<DatagramSocket> {
  const type = address.includes(':') ? 'udp6' : 'udp4';
  // Replace the socket's DNS lookup with a no-op, because responses are always sent to IP addresses.
  const socket = createSocket({ type, recvBufferSize: receiveBufferBytes, lookup: asItIs });
  // Subscribe to `listening` before calling `bind`, because the socket may emit the event synchronously.
  const listening = once(socket, 'listening');
  socket.bind({ port, address });
  await listening;
  return socket;
}

type Lookup = NonNullable<SocketOptions['lookup']>;

const asItIs: Lookup = (address, _, found) => found(null, address, address.includes(':') ? 6 : 4);

function portOf(server: Server): number {
  const address = server.address();
  return typeof address === 'object' && address ? address.port : 0;
}

function closeServer(server: Server): Promise<void> {
  return new Promise((resolve) => server.close(() => resolve()));
}
