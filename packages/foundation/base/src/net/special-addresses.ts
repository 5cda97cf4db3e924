/**
 * Protects against server-side request forgery (SSRF) by identifying the addresses that a server must not connect to on
 * behalf of a client, because they reach the server's own machine or a cloud metadata service.
 */
import { BlockList } from 'node:net';
import { ipFamilyOf } from './ip-range.ts';

/** Maps each IP family to the name that Node's `BlockList` uses for it. */
const listTypes = { IPv4: 'ipv4', IPv6: 'ipv6' } as const;

/** Unspecified, link-local, multicast and broadcast addresses. */
const special = blockList([
  ['0.0.0.0', 8],
  ['169.254.0.0', 16],
  ['224.0.0.0', 4],
  ['255.255.255.255', 32],
  ['::', 128],
  ['fe80::', 10],
  ['ff00::', 8],
]);

const loopback = blockList([
  ['127.0.0.0', 8],
  ['::1', 128],
]);

/**
 * Returns true for an unspecified, link-local, multicast, broadcast or loopback address.
 * @param onLoopback true to allow loopback addresses because pods use them, as with the process runtime
 */
export function isForbiddenTarget(address: string, { onLoopback }: { readonly onLoopback: boolean }): boolean {
  return includes(special, address) || (!onLoopback && includes(loopback, address));
}

/** True for an IPv4 or IPv6 loopback address. */
export function isLoopbackAddress(address: string): boolean {
  return includes(loopback, address);
}

function blockList(ranges: readonly (readonly [address: string, prefixLength: number])[]): BlockList {
  const list = new BlockList();
  for (const [address, length] of ranges) list.addSubnet(address, length, listTypes[ipFamilyOf(address)]);
  return list;
}

function includes(list: BlockList, address: string): boolean {
  return list.check(address, listTypes[ipFamilyOf(address)]);
}
