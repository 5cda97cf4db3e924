/** The addresses at which the data plane finds a node. */
import { ipFamilyOf, ipNumber, ipText, parseIpRange } from '@flotilla/base';
import type { Node } from '../object.ts';

/** The node's first valid IPv4 `InternalIP`. */
export function internalAddressOf({ status }: Node): string | undefined {
  return status?.addresses?.find(
    ({ type, address }) => type === 'InternalIP' && ipFamilyOf(address) === 'IPv4' && ipNumber(address) !== undefined,
  )?.address;
}

/**
 * The last address of a node's IPv4 pod CIDR, which no pod gets. On a machine it belongs to a network namespace that is wired like a
 * pod and has no process: its kernel answers each connection with a reset, which shows that the pod network works.
 */
export function probeAddressIn(podCidrs: readonly string[] = []): string | undefined {
  const range = podCidrs.map(parseIpRange).find((one) => one?.family === 'IPv4');
  return range && ipText(range.last, 'IPv4');
}
