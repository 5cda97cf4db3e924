/**
 * Reads from /proc where the programs of this network namespace receive connections and datagrams. Unlike a trial `bind`, this never
 * keeps a starting program from its port, and it works for SCTP, for which Node has no sockets.
 */
import { closeSync, openSync, readSync } from 'node:fs';
import { endianness } from 'node:os';
import { errorCodeOf, ipNumber, ipText } from '@flotilla/base';
import type { Protocol } from './table/route.ts';

/** Port → the addresses that are bound with it, in canonical form. `0.0.0.0` and `::` are the wildcards. */
export type BoundPorts = ReadonlyMap<number, readonly string[]>;

/** The states in which a socket takes new peers: LISTEN for TCP, and CLOSE for a UDP socket that is not connected. */
const openStates = { TCP: '0A', UDP: '07' } as const;

/**
 * Empty on a system without these files, such as macOS.
 * @param directory Default: `/proc/net`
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
      for (const address of addresses) add(Number(port), canonical(ipNumber(address) ?? 0n, address.includes(':')));
    }
  } else if (protocol !== 'ANY') {
    for (const suffix of ['', '6']) {
      for (const [, local = '', , state] of readRows(`${directory}/${protocol.toLowerCase()}${suffix}`)) {
        const [address = '', port = ''] = local.split(':');
        if (state === openStates[protocol]) add(Number.parseInt(port, 16), decodeAddress(address));
        // The kernel lists the listeners first, and a busy machine has very many connections after them.
        else if (protocol === 'TCP') break;
      }
    }
  }
  return ports;
}

/** The kernel prints each 32 bits of an address as a number in the machine's byte order. */
function decodeAddress(hex: string): string {
  const bytes = Buffer.from(hex, 'hex');
  if (endianness() === 'LE') bytes.swap32();
  return canonical(BigInt(`0x${bytes.toString('hex')}`), bytes.length > 4);
}

/** An IPv6 socket that is bound to `::ffff:192.0.2.1` receives IPv4. */
function canonical(address: bigint, isIpv6: boolean): string {
  return isIpv6 && address >> 32n !== 0xffffn ? ipText(address, 'IPv6') : ipText(BigInt.asUintN(32, address), 'IPv4');
}

/** Yields the columns of each line after the heading. The file is read only as far as the caller iterates. */
function* readRows(path: string): Generator<readonly string[]> {
  let descriptor: number;
  try {
    descriptor = openSync(path, 'r');
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return;
    throw error;
  }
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
