/**
 * Lets standby proxies learn without polling that the holder of a port is gone. The holder also listens on a Unix
 * socket with the port's name; a proxy that stands by keeps a connection to it, which the kernel ends however the
 * holder ends.
 *
 * The name is an abstract one: it is no file, and belongs to a network namespace, as the port does. Only Linux has such
 * names. Elsewhere, and where the port belongs to another program, nobody answers. Old versions of Node treat all such
 * names as the same, so a guard says which port it is for.
 */
import { connect, createServer } from 'node:net';
import { limitConnections } from '@flotilla/base';

const pathOf = (portName: string): string => `\0flotilla/proxy/${portName}`;

export interface PortGuard {
  close(): void;
}

/** Opens the guard. All standby proxies notice when it is closed, or when this process ends. */
export function guardPort(portName: string): PortGuard {
  const server = createServer((standby) => {
    standby.on('error', () => standby.destroy());
    standby.resume();
    standby.write(portName);
  });
  const standbys = limitConnections(server, { name: 'port guard' });
  // Without the guard, the other proxies fall back to polling.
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
  /** A guard has answered: `gone` will be called. */
  guarded(): void;
  gone(): void;
}

/** Watches over the guard of a port, if it has one. */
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
