/**
 * Locks that keep the clusters on one machine from choosing the same port or address range. A lock is a bound UDP
 * socket that carries no traffic. Unlike a lock file, it also excludes the clusters of other users, and the kernel
 * releases it if the process is killed.
 */
import { type Socket, createSocket } from 'node:dgram';
import { once } from 'node:events';
import { errorCodeOf } from '@flotilla/base';

/** A set of locks with one holder. A loopback address and a UDP port identify each lock. */
export interface SocketLocks {
  /** Takes a lock without waiting. Resolves to false if another holder has it. */
  readonly take: (address: string, port: number) => Promise<boolean>;
  /** Releases a lock, if this holder has it. */
  readonly release: (address: string, port: number) => void;
  readonly releaseAll: () => void;
}

/** Creates an empty set of locks. The locks do not keep the process alive. */
export function createSocketLocks(): SocketLocks {
  const held = new Map<string, Socket>();
  return {
    async take(address, port) {
      const key = `${address}:${port}`;
      if (held.has(key)) return true;
      const socket = createSocket('udp4').unref();
      try {
        await once(socket.bind({ address, port, exclusive: true }), 'listening');
        held.set(key, socket);
        return true;
      } catch (error) {
        socket.close();
        // Only EADDRINUSE means that the lock is taken. Other errors count as success. They occur on macOS, where
        // loopback addresses other than 127.0.0.1 cannot be bound, so no cluster competes for them.
        return errorCodeOf(error) !== 'EADDRINUSE';
      }
    },
    release(address, port) {
      const key = `${address}:${port}`;
      held.get(key)?.close();
      held.delete(key);
    },
    releaseAll() {
      for (const socket of held.values()) socket.close();
      held.clear();
    },
  };
}
