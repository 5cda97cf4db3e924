/**
 * Reads from /proc the addresses and ports on which the programs of this network namespace listen. Unlike a trial
 * `bind`, reading /proc cannot take a port away from a program that is just starting. It also works for SCTP, which
 * Node.js does not support.
 */
import { closeSync, openSync, readSync } from 'node:fs';
import { endianness } from 'node:os';
import { canonicalAddress, ipText, tolerate } from '@flotilla/base';
import type { Protocol } from './table/route.ts';

/**
 * Maps each port to the addresses on which it is bound, in canonical form. `0.0.0.0` and `::` are the wildcard
 * addresses.
 */
export type BoundPorts = ReadonlyMap<number, readonly string[]>;

/**
 * The socket states, as /proc/net prints them, in which a socket accepts new peers: LISTEN for TCP, and CLOSE for an
 * unconnected UDP socket.
 */
const openStates = { TCP: '0A', UDP: '07' } as const;

/**
 * Returns the ports on which sockets of the given protocol listen. The result is empty on a system without /proc/net,
 * such as macOS.
 * @param directory the directory of the kernel's socket tables. Default: `/proc/net`.
 */
export function readBoundPorts(protocol: Protocol, directory = '/proc/net'): BoundPorts {
  const ports = new Map<number, string[]>();
  const add = (port: number, address: string): void => {
    const addresses = ports.get(port);
    if (addresses) addresses.push(address);
    else ports.set(port, [address]);
  };
  if (protocol === 'SCTP') {
    for (const [, , , , , port, , , ...addresses] of readRows(`${directory}/sctp/eps`)) {
      for (const address of addresses) add(Number(port), canonicalAddress(address));
    }
  } else if (protocol !== 'ANY') {
    for (const suffix of ['', '6']) {
      for (const [, local = '', , state] of readRows(`${directory}/${protocol.toLowerCase()}${suffix}`)) {
        const [address = '', port = ''] = local.split(':');
        if (state === openStates[protocol]) add(Number.parseInt(port, 16), decodeAddress(address));
        // Stop at the first TCP socket that is not listening: the kernel lists all listeners first, and a busy machine
        // has a very long list of connections after them.
        else if (protocol === 'TCP') break;
      }
    }
  }
  return ports;
}

/**
 * Converts a hexadecimal address from /proc/net to its text form. The kernel prints each 32-bit word of the address in
 * the machine's byte order.
 */
function decodeAddress(hex: string): string {
  const bytes = Buffer.from(hex, 'hex');
  if (endianness() === 'LE') bytes.swap32();
  return canonicalAddress(ipText(BigInt(`0x${bytes.toString('hex')}`), bytes.length > 4 ? 'IPv6' : 'IPv4'));
}

/**
 * Yields the columns of each line of a /proc table, skipping the header line. The file is read only as far as the
 * caller iterates.
 */
function* readRows(path: string): Generator<readonly string[]> {
  const descriptor = tolerate(['ENOENT'], () => openSync(path, 'r'));
  if (descriptor === undefined) return;
  try {
    const buffer = Buffer.allocUnsafe(4096);
    let [rest, isHeading] = ['', true];
    for (let length = readSync(descriptor, buffer); length > 0; length = readSync(descriptor, buffer)) {
      const lines = (rest + buffer.toString('latin1', 0, length)).split('\n');
      rest = lines.pop() ?? '';
      for (const line of lines) {
        if (!isHeading) yield line.trim().split(/\s+/u);
        isHeading = false;
      }
    }
  } finally {
    closeSync(descriptor);
  }
}
