/**
 * Parses and formats IPv4 and IPv6 addresses and CIDR ranges. Addresses are represented as bigints, or as plain numbers
 * in the IPv4-only functions. Node decides which text is an address, because ipaddr.js accepts more than
 * Kubernetes.
 */
import { isIPv4, isIPv6 } from 'node:net';
import ipaddr from 'ipaddr.js';

export type IpFamily = 'IPv4' | 'IPv6';

/** A parsed CIDR range. Both `first` and `last` belong to the range. */
export interface IpRange {
  readonly family: IpFamily;
  /** The address in front of the slash. It can be any address in the range, not only the first. */
  readonly address: bigint;
  readonly first: bigint;
  readonly last: bigint;
  readonly prefixLength: number;
}

/** Returns the IP family of an address or CIDR. */
export function ipFamilyOf(address: string): IpFamily {
  return address.includes(':') ? 'IPv6' : 'IPv4';
}

/** Parses a CIDR such as `10.96.0.0/12` or `fd00:10:96::/112`. Returns undefined if it is invalid. */
export function parseIpRange(cidr: string): IpRange | undefined {
  const [text = '', length = '', ...more] = cidr.split('/');
  const address = ipNumber(text);
  const family = ipFamilyOf(text);
  const bits = family === 'IPv4' ? 32 : 128;
  const prefixLength = Number(length);
  if (address === undefined || more.length > 0 || !/^\d{1,3}$/.test(length) || prefixLength > bits) return undefined;
  const size = 1n << BigInt(bits - prefixLength);
  const first = address - (address % size);
  return { family, address, first, last: first + size - 1n, prefixLength };
}

export function ipv4Number(address: string): number | undefined {
  if (!isIPv4(address)) return undefined;
  return address.split('.').reduce((number, part) => number * 256 + Number(part), 0);
}

export function ipv4Text(number: number): string {
  return [24, 16, 8, 0].map((shift) => Math.floor(number / 2 ** shift) % 256).join('.');
}

export function ipNumber(address: string): bigint | undefined {
  if (isIPv4(address)) return BigInt(ipv4Number(address) ?? 0);
  if (!isIPv6(address) || address.includes('%')) return undefined;
  // ipaddr.js would read `::1.2.3.4` as `::ffff:1.2.3.4`, so it gets the canonical form.
  return ipaddr.IPv6.parse(shortIpv6(address)).parts.reduce((number, part) => (number << 16n) + BigInt(part), 0n);
}

/** Formats an address in canonical form, as Kubernetes does. */
export function ipText(number: bigint, family: IpFamily): string {
  if (family === 'IPv4') return ipv4Text(Number(number));
  return ipaddr.fromByteArray([...Buffer.from(number.toString(16).padStart(32, '0'), 'hex')]).toString();
}

/**
 * Canonicalizes an IP address. It removes an IPv6 zone ID, and converts an IPv4-mapped address such as
 * `::ffff:10.0.0.1` to the IPv4 address that the kernel uses in its place.
 */
export function canonicalAddress(written: string): string {
  const [address = ''] = written.split('%');
  return isIPv6(address) ? ipaddr.process(shortIpv6(address)).toString() : address;
}

/**
 * Returns the address at `offset` from the start of a CIDR. For example, offset 10 in `10.96.0.0/12` is `10.96.0.10`.
 * @throws Error if the CIDR is invalid
 */
export function ipAddressIn(cidr: string, offset: number): string {
  const range = parseIpRange(cidr);
  if (!range) throw new Error(`"${cidr}" is not a valid CIDR`);
  return ipText(range.first + BigInt(offset), range.family);
}

/** Returns true if any of the CIDRs contains the address. */
export function isInRanges(address: string, cidrs: readonly string[]): boolean {
  const number = ipNumber(address);
  if (number === undefined) return false;
  return cidrs.some((cidr) => {
    const range = parseIpRange(cidr.trim());
    return range?.family === ipFamilyOf(address) && range.first <= number && number <= range.last;
  });
}

/** Returns true if two CIDRs have an address in common, and false if either is invalid. */
export function cidrsOverlap(one: string, other: string): boolean {
  const [a, b] = [parseIpRange(one), parseIpRange(other)];
  return a !== undefined && a.family === b?.family && a.first <= b.last && b.first <= a.last;
}

/** Canonicalizes an IPv6 address. Anything else, including an address with a zone, is returned unchanged. */
export function shortIpv6(address: string): string {
  if (!isIPv6(address) || address.includes('%')) return address;
  return new URL(`http://[${address}]`).hostname.slice(1, -1);
}

/** An IPv4 CIDR, with addresses as numbers. */
export interface Ipv4Range {
  /** The address in front of the slash. It can be any address in the range, not only the first. */
  readonly address: number;
  /** The network address, which is the first of the range's `size` addresses. */
  readonly first: number;
  readonly size: number;
  readonly prefixLength: number;
}

/** Parses an IPv4 CIDR such as `10.96.0.0/12`. Returns undefined if it is invalid. */
export function parseIpv4Range(cidr: string): Ipv4Range | undefined {
  const range = parseIpRange(cidr);
  if (range?.family !== 'IPv4') return undefined;
  const { address, first, last, prefixLength } = range;
  return { address: Number(address), first: Number(first), size: Number(last - first) + 1, prefixLength };
}
