/** The sockets that receive questions: one port, over UDP and TCP. */
import { type Socket as DatagramSocket, type SocketOptions, createSocket } from 'node:dgram';
import { once } from 'node:events';
import { type Server, type Socket, createServer } from 'node:net';
import { type EndStep, type Logger, errorCodeOf, limitConnections, errorMessageOf } from '@flotilla/base';
import { type Client, readMessages, withLength } from '../protocol/transports.ts';
import type { Responder } from './responder.ts';

export interface ListenOptions {
  readonly address: string;
  /** 0: any free port. */
  readonly port: number;
  readonly responder: Responder;
  readonly logger: Logger;
}

export interface Listeners {
  readonly port: number;
  readonly close: EndStep;
}

/** The kernel's buffer for questions that arrive while this process is busy. */
const receiveBufferBytes = 1024 * 1024;
const connectionsPerClientMax = 1_000;
/** A client that leaves more of its answers unread loses its connection. */
const unsentMaxBytes = 128 * 1024;
/** The time after which an idle connection is closed: RFC 7766 recommends a few seconds. */
const idleMs = 10_000;

/** Rejects with Node's own errors, e.g. code `EACCES`. */
export async function listen(options: ListenOptions): Promise<Listeners> {
  const sockets = await takePort(options.port, options.address);
  return { port: portOf(sockets.server), close: serveDnsQueries(sockets, options) };
}

/** Answers the questions that arrive at bound sockets, until they are closed by the result. */
export function serveDnsQueries(
  { server, datagrams }: Sockets,
  { responder, logger }: Pick<ListenOptions, 'responder' | 'logger'>,
): EndStep {
  /** An unexpected form of a question must not end the server. */
  const fail = (error: unknown): void => logger.warn('failed to answer a query', { reason: errorMessageOf(error) });
  const answer = (message: Buffer, client: Client, send: (reply: Buffer | undefined) => void): void => {
    try {
      const reply = responder.respond(message, client);
      // Most answers are known at once. They are sent without waiting for another turn of the event loop.
      if (reply instanceof Promise) reply.then(send).catch(fail);
      else send(reply);
    } catch (error) {
      fail(error);
    }
  };
  datagrams.on('error', (error) => logger.warn('UDP socket error', { reason: errorMessageOf(error) }));
  let closed = false;
  datagrams.on('message', (message, from) => {
    // A raw socket can send from port 0. Node throws when it is told to answer there.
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
    // A client may end its side after its last question, and still gets its answers.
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

/** Takes one port for both protocols. For port 0 the kernel picks one that is free for TCP, and another program may have it for UDP. */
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
  // The address of a client is an IP address already, so sending an answer needs no look-up.
  const socket = createSocket({ type, recvBufferSize: receiveBufferBytes, lookup: asItIs });
  // The socket may listen at once, so the event must be awaited before `bind`.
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
