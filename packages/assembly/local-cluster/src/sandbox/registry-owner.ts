/**
 * Keeps other users of this machine from supplying a local cluster's images. The port of the `registry` add-on is part
 * of image names, and anybody can listen on it while the cluster is stopped.
 */
import { existsSync, readFileSync } from 'node:fs';
import type { Socket } from 'node:net';
import { type NextRound, isLoopbackAddress, repeat, systemClock } from '@flotilla/base';
import { peerUid } from '@flotilla/linux';

/** The delays between looks at a connection, which has no owner until its server has accepted it. */
const acceptDelaysMs = [1, 10, 100, 400, 1500, 3000];

/**
 * Returns the socket of a pull, unless it leads to the registry's port and neither this user nor root serves it.
 * @param portFile the file in which the add-on saves its port
 * @throws Error after destroying the socket
 */
export async function checkRegistryOwner(socket: Socket, portFile: string, findOwner = peerUid): Promise<Socket> {
  const { remoteAddress = '', remotePort } = socket;
  if (!isLoopbackAddress(remoteAddress) || !existsSync(portFile)) return socket;
  if (Number(readFileSync(portFile, 'utf8')) !== remotePort) return socket;
  socket.on('error', () => socket.destroy());
  const delaysMs = [...acceptDelaysMs];
  let uid: number | undefined;
  const look = (): NextRound => {
    uid = findOwner(socket);
    const delayMs = uid === undefined ? delaysMs.shift() : undefined;
    return delayMs === undefined ? 'stop' : { delayMs };
  };
  await repeat(look, { clock: systemClock, periodMs: 0 });
  if (uid !== undefined && (uid === 0 || uid === process.getuid?.())) return socket;
  socket.destroy();
  throw new Error(`the registry's port ${remotePort} is not served by you or root: free it, or change ${portFile}`);
}
