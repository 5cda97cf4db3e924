/**
 * Lets standby proxies detect, without polling, that the proxy that holds a port has released it. The holder also
 * listens on a Unix socket that is named after the port, called the guard. Each standby proxy keeps a connection to the
 * guard, and the kernel closes that connection however the holder exits.
 *
 * The guard is an abstract socket: it has no file and, like the port, belongs to a network namespace. Only Linux has
 * abstract sockets. On other systems, and if the port belongs to another program, there is no guard to connect to. Old
 * versions of Node.js treat all abstract names as the same name, so a standby could reach the guard of a different
 * port. Each guard therefore sends its port's name, which the standby checks.
 */
import { connect, createServer } from 'node:net';
import { limitConnections } from '@flotilla/base';

const pathOf = (portName: string): string => `\0flotilla/proxy/${portName}`;

export interface PortGuard {
  close(): void;
}

/**
 * Opens a guard socket: a Unix socket that tells standby proxies when this proxy releases a port. The standby proxies
 * that connect to it are disconnected when it is closed or when this process exits.
 */
export function guardPort(portName: string): PortGuard {
  const server = createServer((standby) => {
    standby.on('error', () => standby.destroy());
    standby.resume();
    standby.write(portName);
  });
  const standbys = limitConnections(server, { name: 'port guard' });
  // This socket only tells standby proxies when the port is released. If it fails to open, they poll the port instead.
  server.on('error', () => server.close());
  server.listen(pathOf(portName));
  return {
    close() {
      server.close();
      standbys.destroyAll();
    },
  };
}

export interface GuardEvents {
  /**
   * Called when the proxy that holds the port has answered on its Unix socket (the guard socket). From then on, `gone`
   * is called when that proxy releases the port.
   */
  guarded(): void;
  gone(): void;
}

/**
 * Connects to a port's guard, a Unix socket that another proxy keeps open while it holds the port. Reports when the
 * guard closes. If the port has no guard, neither callback is called.
 */
export function watchGuard(portName: string, { guarded, gone }: GuardEvents): PortGuard {
  const socket = connect(pathOf(portName));
  let answer = '';
  let closed = false;
  socket.setEncoding('utf8').on('data', (text: string) => {
    answer += text;
    if (answer === portName) guarded();
  });
  socket.on('error', () => socket.destroy());
  socket.on('close', () => {
    if (answer === portName && !closed) gone();
  });
  return {
    close() {
      closed = true;
      socket.destroy();
    },
  };
}
