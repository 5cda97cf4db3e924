/**
 * Lists the TCP sockets of this network namespace from /proc, and finds the user who owns the peer of a localhost
 * connection.
 */
import { existsSync, readFileSync } from 'node:fs';
import type { Socket } from 'node:net';

interface TcpSocket {
  /**
   * The local endpoint, as `ADDRESS:PORT` in hexadecimal. Each 32-bit word of the address is in the machine's byte
   * order.
   */
  readonly local: string;
  readonly remote: string;
  readonly state: string;
  readonly uid: number;
  readonly inode: string;
}

export const tcpStates = { established: '01', listening: '0A' } as const;

export function tcpSockets(): readonly TcpSocket[] {
  return ['/proc/net/tcp', '/proc/net/tcp6']
    .filter((path) => existsSync(path))
    .flatMap((path) => readFileSync(path, 'latin1').trim().split('\n').slice(1))
    .map((row) => {
      const [, local = '', remote = '', state = '', , , , uid, , inode = ''] = row.trim().split(/\s+/);
      return { local, remote, state, uid: Number(uid), inode };
    });
}

/**
 * The localhost addresses as /proc/net/tcp and tcp6 write them on a little-endian machine. An IPv6 socket, as Java
 * uses, connects to 127.0.0.1 through its IPv4-mapped address.
 */
const localhostSpellings: Readonly<Record<string, readonly string[]>> = {
  '127.0.0.1': ['0100007F', '0000000000000000FFFF00000100007F'],
  '::1': ['00000000000000000000000001000000'],
};

/**
 * How often the socket list is read before giving up. The kernel's list is not a snapshot, and may skip a socket while
 * others are being closed.
 */
const attempts = 3;

/**
 * Returns the uid of the user who owns the other end of a localhost connection. Returns undefined if that end is closed
 * or is not on localhost.
 */
export function peerUid(socket: Socket): number | undefined {
  const spellings = (address = '', port = 0): readonly string[] =>
    (localhostSpellings[address] ?? []).map((hex) => `${hex}:${port.toString(16).toUpperCase().padStart(4, '0')}`);
  const theirs = spellings(socket.remoteAddress, socket.remotePort);
  const ours = spellings(socket.localAddress, socket.localPort);
  for (let attempt = 0; attempt < attempts; attempt++) {
    const peer = tcpSockets().find(({ local, remote }) => theirs.includes(local) && ours.includes(remote));
    // Check that the socket is still open, because a socket that its process has closed is listed with uid 0, as if
    // root owned it.
    if (peer) return peer.state === tcpStates.established && peer.inode !== '0' ? peer.uid : undefined;
  }
  return undefined;
}
