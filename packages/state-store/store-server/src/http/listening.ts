/** Binds a server to a TCP address or a Unix socket file, and turns a failure into an error that says what to do. */
import { lstat, unlink } from 'node:fs/promises';
import net from 'node:net';
import { OperatingError, errorCodeOf, errorMessageOf } from '@flotilla/base';

/** An address to listen on: a host and port, or the path of a Unix socket (absolute, or relative to the working directory). */
export type ListenPlace = { readonly host: string; readonly port: number } | { readonly path: string };

export interface ListenOptions {
  readonly place: ListenPlace;
  /** The name of the flag that configured this address, for use in error messages. */
  readonly flag: string;
  /**
   * A server that is already listening on the address. If given, its socket is taken over instead of binding a new one.
   */
  readonly listener?: net.Server | undefined;
}

/**
 * Makes the server listen on an address or Unix socket.
 * @throws OperatingError `LISTEN_FAILED` if the address cannot be bound. The message says what to do.
 */
export async function listen(server: net.Server, { place, flag, listener }: ListenOptions): Promise<void> {
  try {
    if (!listener && 'path' in place) await removeStale(place.path);
    await bound(server, listener ?? place);
  } catch (error) {
    const name = 'path' in place ? place.path : `${place.host}:${place.port}`;
    const text =
      errorCodeOf(error) === 'EADDRINUSE'
        ? `${name} is in use by another program: stop it, or change --${flag}`
        : `can't listen on ${name}: ${errorMessageOf(error)}. Change --${flag}`;
    throw new OperatingError('LISTEN_FAILED', text, { cause: error });
  }
}

function bound(server: net.Server, where: net.Server | ListenPlace): Promise<void> {
  return new Promise((resolve, reject) => {
    server.once('error', reject);
    server.listen(where, () => {
      server.off('error', reject);
      resolve();
    });
  });
}

/**
 * Removes a Unix socket file left behind by a dead process. A socket that is in use, or a file that is not a socket, is
 * left alone, and the bind then fails.
 */
async function removeStale(path: string): Promise<void> {
  try {
    if ((await lstat(path)).isSocket() && (await isRejected(path))) await unlink(path);
  } catch (error) {
    if (errorCodeOf(error) !== 'ENOENT') throw error;
  }
}

function isRejected(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = net.connect({ path });
    const answer = (refused: boolean): void => {
      socket.destroy();
      resolve(refused);
    };
    socket.once('connect', () => answer(false));
    socket.once('error', (error) => answer(errorCodeOf(error) === 'ECONNREFUSED'));
  });
}
