/** The TCP sockets of this network namespace, from /proc. */
import { existsSync, readFileSync } from 'node:fs';
import type { Socket } from 'node:net';

interface TcpSocket {
  /** `ADDRESS:PORT` in hexadecimal. Each 32-bit word of the address is in the machine's byte order. */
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

/** As a little-endian machine lists them. An IPv6 socket, such as Java's, reaches 127.0.0.1 by its mapped address. */
const localhostSpellings: Readonly<Record<string, readonly string[]>> = {
  '127.0.0.1': ['0100007F', '0000000000000000FFFF00000100007F'],
  '::1': ['00000000000000000000000001000000'],
};

/** The kernel's list is not a snapshot: it may skip a socket while others are closed. */
const attempts = 3;

/** The user who owns the other end of a connection over `localhost`. Undefined if that end is closed, or elsewhere. */
export function peerUid(socket: Socket): number | undefined {
  const spellings = (address = '', port = 0): readonly string[] =>
    (localhostSpellings[address] ?? []).map((hex) => `${hex}:${port.toString(16).toUpperCase().padStart(4, '0')}`);
  const theirs = spellings(socket.remoteAddress, socket.remotePort);
  const ours = spellings(socket.localAddress, socket.localPort);
  for (let attempt = 0; attempt < attempts; attempt++) {
    const peer = tcpSockets().find(({ local, remote }) => theirs.includes(local) && ours.includes(remote));
    // A socket that its process has closed is listed as root's.
    if (peer) return peer.state === tcpStates.established && peer.inode !== '0' ? peer.uid : undefined;
  }
  return undefined;
}
