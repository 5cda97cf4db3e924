/** Functions that return the addresses at which the data plane reaches a node. */
import { ipFamilyOf, ipNumber, ipText, parseIpRange } from '@flotilla/base';
import type { Node } from '../object.ts';

/** Returns the first valid IPv4 `InternalIP` address of a node. */
export function internalAddressOf({ status }: Node): string | undefined {
  return status?.addresses?.find(
    ({ type, address }) => type === 'InternalIP' && ipFamilyOf(address) === 'IPv4' && ipNumber(address) !== undefined,
  )?.address;
}

/**
 * Returns the address used to probe a node's pod network: the last address of its IPv4 pod CIDR, which is never
 * assigned to a pod. In a cluster set up with `flotilla init`, the address belongs to a network namespace that is
 * connected like a pod but runs no process. The kernel answers every connection with a reset, which proves that the pod
 * network works.
 */
export function probeAddressIn(podCidrs: readonly string[] = []): string | undefined {
  const range = podCidrs.map(parseIpRange).find((one) => one?.family === 'IPv4');
  return range && ipText(range.last, 'IPv4');
}

/** Returns a node's own address in the tunnel between machines: the first address of its IPv4 pod CIDR. */
export function tunnelAddressIn(podCidrs: readonly string[] = []): string | undefined {
  const range = podCidrs.map(parseIpRange).find((one) => one?.family === 'IPv4');
  return range && ipText(range.first, 'IPv4');
}

/**
 * Returns true for a worker behind NAT. Its machine's address means nothing at other sites, so its `InternalIP` is its
 * address in the tunnel, which only the cluster reaches.
 */
export function isBehindNat(node: Node): boolean {
  const address = internalAddressOf(node);
  return address !== undefined && address === tunnelAddressIn(node.spec.podCIDRs);
}
