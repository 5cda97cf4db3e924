/**
 * Connects to and listens on Unix sockets whose paths may be of any length. The kernel itself accepts only about 100
 * bytes as a socket path.
 */
import { once } from 'node:events';
import {
  chmodSync,
  closeSync,
  existsSync,
  mkdtempSync,
  openSync,
  rmSync,
  rmdirSync,
  symlinkSync,
  unlinkSync,
} from 'node:fs';
import { type Socket, connect, createServer } from 'node:net';
import { basename, dirname, join, resolve } from 'node:path';
import { errorCodeOf } from '@flotilla/base';

const socketPathMaxBytes = 103;

/**
 * Returns an equivalent path that is short enough for a socket address. The short path is valid until `release` is
 * called.
 */
export function shortenSocketPath(path: string): { readonly path: string; release(): void } {
  if (Buffer.byteLength(path) <= socketPathMaxBytes) return { path, release: () => undefined };
  if (existsSync('/proc/self/fd')) {
    const fd = openSync(dirname(path), 'r');
    return { path: `/proc/self/fd/${fd}/${basename(path)}`, release: () => closeSync(fd) };
  }
  const directory = mkdtempSync('/tmp/flotilla-');
  const link = join(directory, 'link');
  symlinkSync(resolve(dirname(path)), link);
  return {
    path: join(link, basename(path)),
    release() {
      unlinkSync(link);
      rmdirSync(directory);
    },
  };
}

/** Connects to a Unix socket. Resolves to undefined if the socket does not exist or no process listens on it. */
export async function connectIfListening(path: string): Promise<Socket | undefined> {
  if (!existsSync(path)) return undefined;
  const short = shortenSocketPath(path);
  try {
    const socket = connect(short.path);
    await once(socket, 'connect');
    return socket;
  } catch (error) {
    if (['ECONNREFUSED', 'ENOENT'].includes(errorCodeOf(error) ?? '')) return undefined;
    throw error;
  } finally {
    short.release();
  }
}

/**
 * Listens on a socket that only this user may connect to. It replaces an existing socket, so the caller must own the directory.
 * @returns a function that stops listening and removes the socket. Open connections stay open.
 */
export async function listenPrivately(path: string, onConnection: (socket: Socket) => void): Promise<() => void> {
  rmSync(path, { force: true });
  const short = shortenSocketPath(path);
  const server = createServer(onConnection);
  const close = (): void => {
    // Close the server before releasing the short path, because Node.js unlinks the socket through that path.
    server.close();
    short.release();
  };
  try {
    await once(server.listen(short.path), 'listening');
    chmodSync(path, 0o600);
    return close;
  } catch (error) {
    close();
    throw error;
  }
}
