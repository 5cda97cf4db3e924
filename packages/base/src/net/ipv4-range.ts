/** Ranges of IPv4 addresses in CIDR notation. Addresses are numbers here: the next one is one more. */
import { parseIpRange } from './ip-range.ts';

export interface Ipv4Range {
  /** The address as it was written, which may lie anywhere in the range. */
  readonly address: number;
  /** The first address of the range; `size` of them belong to it. */
  readonly first: number;
  readonly size: number;
  readonly prefixLength: number;
}

/** Reads `10.96.0.0/12`; undefined for anything else. */
export function parseIpv4Range(cidr: string): Ipv4Range | undefined {
  const range = parseIpRange(cidr);
  if (range?.family !== 'IPv4') return undefined;
  const { address, first, last, prefixLength } = range;
  return { address: Number(address), first: Number(first), size: Number(last - first) + 1, prefixLength };
}
