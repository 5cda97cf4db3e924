/** Test helpers for TCP servers and clients on real sockets, which are closed when their test ends. */
import { once } from 'node:events';
import { type AddressInfo, type Socket, connect, createServer } from 'node:net';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { errorCodeOf, connectionBudget, maxFileDescriptors } from '@flotilla/base';

/**
 * Registers a socket to be destroyed after the test. An error on it is not thrown, but is available in
 * `socket.errored`.
 */
export function owned(t: Test, socket: Socket): Socket {
  t.teardown(() => void socket.destroy());
  return socket.on('error', () => socket.destroy());
}

/** Starts a server whose connections are handled by the test. */
export async function startServer(t: Test, host = '127.0.0.1') {
  const accepted: Socket[] = [];
  const server = createServer({ allowHalfOpen: true }, (socket) => accepted.push(owned(t, socket))).listen(0, host);
  t.teardown(() => void server.close());
  await once(server, 'listening');
  const next = async (): Promise<Socket> => {
    await until(() => accepted.length > 0);
    return accepted.shift() as Socket;
  };
  return { server, host, port: (server.address() as AddressInfo).port, accepted, next };
}

export async function findClosedPort(t: Test): Promise<number> {
  const { server, port } = await startServer(t);
  server.close();
  return port;
}

export async function connectTo(t: Test, port: number): Promise<Socket> {
  const socket = owned(t, connect({ host: '127.0.0.1', port, allowHalfOpen: true }));
  await once(socket, 'connect');
  return socket;
}

/** Resolves to the next `length` bytes as text. */
export async function receive(socket: Socket, length: number): Promise<string> {
  return String(await until(() => socket.read(length) as Buffer | null));
}

/**
 * Discards incoming data until the connection ends. Resolves to `end` for a clean close, and otherwise to the error
 * code.
 */
export async function awaitEnd(socket: Socket): Promise<string> {
  socket.resume();
  await until(() => socket.readableEnded || socket.destroyed);
  return errorCodeOf(socket.errored) ?? 'end';
}

/**
 * Briefly claims all but `left` of the file descriptors that this process allows its connections to use. This evicts
 * connections if together they use more than `left`.
 */
export function squeezeBudget(left: number): void {
  const capacity = Math.floor(Math.min(maxFileDescriptors() * 0.75, 32_768));
  const take = (client: string, descriptors: number) => connectionBudget().admit({ client, descriptors, evict() {} });
  for (const lease of [take('flood', capacity - 100), take('more', 100 - left)]) lease.release();
}
