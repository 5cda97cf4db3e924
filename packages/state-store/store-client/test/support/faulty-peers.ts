/**
 * TCP servers for tests that accept connections and then misbehave: one never responds, and one is a relay that can be
 * cut.
 */
import { once } from 'node:events';
import { type AddressInfo, type Server, type Socket, createConnection, createServer } from 'node:net';

async function listenOn(server: Server): Promise<string> {
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  return `127.0.0.1:${(server.address() as AddressInfo).port}`;
}

/** Starts a server that accepts connections and never sends anything. */
export async function listenMute(): Promise<{ endpoint: string; close(): void }> {
  const sockets = new Set<Socket>();
  const server = createServer((socket) => {
    sockets.add(socket);
    socket.on('error', () => socket.destroy());
  });
  const endpoint = await listenOn(server);
  return {
    endpoint,
    close() {
      for (const socket of sockets) socket.destroy();
      server.close();
    },
  };
}

/** Starts a TCP relay to `target`. A test can make it withhold the server's responses, and then cut all connections. */
export async function listenRelay(target: string) {
  const [host = '', port = ''] = target.split(':');
  const sockets = new Set<Socket>();
  let holding = false;
  const server = createServer((near) => {
    const far = createConnection({ host, port: Number(port) });
    for (const socket of [near, far]) {
      sockets.add(socket);
      socket.on('error', () => socket.destroy());
      socket.on('close', () => {
        sockets.delete(socket);
        near.destroy();
        far.destroy();
      });
    }
    near.pipe(far);
    far.on('data', (bytes) => {
      if (!holding) near.write(bytes);
    });
  });
  const endpoint = await listenOn(server);
  const cut = (): void => {
    holding = false;
    for (const socket of sockets) socket.destroy();
  };
  return {
    endpoint,
    holdAnswers() {
      holding = true;
    },
    cut,
    close() {
      cut();
      server.close();
    },
  };
}
