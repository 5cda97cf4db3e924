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
 * Opens the guard socket for a port that this proxy holds. The standby proxies that connect to it are disconnected when
 * it is closed or when this process exits.
 */
export function guardPort(portName: string): PortGuard {
  const server = createServer((standby) => {
    standby.on('error', () => standby.destroy());
    standby.resume();
    standby.write(portName);
  });
  const standbys = limitConnections(server, { name: 'port guard' });
  // A failure to open the guard socket is ignored, because the standby proxies then fall back to polling the port.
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
   * Called when the port's guard socket has answered. From then on, `gone` is called when the holder releases the port.
   */
  guarded(): void;
  gone(): void;
}

/**
 * Connects to the guard socket of a port that another proxy holds, and reports when the guard closes. If the port has
 * no guard, neither callback is called.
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
