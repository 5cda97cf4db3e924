/** Validation of IP addresses and CIDRs, with the same messages as Kubernetes. */
import { isIP, isIPv4 } from 'node:net';
import { type IpRange, ipNumber, ipText, parseIpRange, shortIpv6 } from '@flotilla/base';
import { type FieldError, invalidField } from '../field-error.ts';

/** Formats a range in CIDR notation. */
export function rangeText({ family, address, prefixLength }: IpRange): string {
  return `${ipText(address, family)}/${prefixLength}`;
}

/** Returns true if the range contains the address in front of the slash of `inner`. */
export function containsAddress({ family, first, last }: IpRange, inner: IpRange): boolean {
  return family === inner.family && first <= inner.address && inner.address <= last;
}

/** Returns true if `inner` is a strict subset of `outer`. */
export function isWithin(inner: IpRange, outer: IpRange): boolean {
  return inner.prefixLength > outer.prefixLength && containsAddress(outer, inner);
}

function withoutLeadingZeros(ip: string): string {
  return ip.replace(/(^|\.)0+(?=\d)/gu, '$1');
}

/**
 * Returns true for an IPv4 address with leading zeros, such as `010.1.0.1`. It is ambiguous, because some programs read
 * such parts as octal.
 */
function hasLeadingZeros(ip: string): boolean {
  const plain = withoutLeadingZeros(ip);
  return plain !== ip && isIPv4(plain);
}

/** Returns true for an IPv4-mapped IPv6 address, such as `::ffff:10.0.0.1`. */
export function isMapped(ip: string): boolean {
  return (ipNumber(ip) ?? 0n) >> 32n === 0xffffn;
}

/** Validates an IP address. Ambiguous forms, which different programs interpret differently, are also rejected. */
export function ipErrors(field: string, ip: string): readonly FieldError[] {
  if (hasLeadingZeros(ip)) return [invalidField(field, ip, 'must not have leading 0s')];
  if (isIP(ip) === 0 || ip.includes('%')) {
    return [invalidField(field, ip, 'must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)')];
  }
  return isMapped(ip) ? [invalidField(field, ip, 'must not be an IPv4-mapped IPv6 address')] : [];
}

/**
 * Validates an IP address that traffic is forwarded to, such as an endpoint. Unlike in Kubernetes, loopback addresses
 * are allowed, because pods of the process runtime get addresses in 127.0.0.0/8. In clusters with other runtimes, the
 * API server separately rejects loopback addresses in `externalIPs`.
 */
export function endpointIpErrors(field: string, ip: string): readonly FieldError[] {
  if (isIP(ip) === 0) return [invalidField(field, ip, 'must be a valid IP address')];
  if (ip === '0.0.0.0' || /^[0:]+$/u.test(ip)) return [invalidField(field, ip, `may not be unspecified (${ip})`)];
  const firstGroup = Number((ipNumber(ip) ?? 0n) >> 112n);
  const isLinkLocal = ip.startsWith('169.254.') || (firstGroup & 0xffc0) === 0xfe80;
  if (isLinkLocal) return [invalidField(field, ip, 'may not be in the link-local range (169.254.0.0/16, fe80::/10)')];
  const isLinkLocalMulticast = ip.startsWith('224.0.0.') || (firstGroup & 0xff0f) === 0xff02;
  const detail = 'may not be in the link-local multicast range (224.0.0.0/24, ff02::/10)';
  return isLinkLocalMulticast ? [invalidField(field, ip, detail)] : [];
}

/** Returns true if the list has exactly two addresses, one of each IP family. */
export function isDualStack(ips: readonly string[]): boolean {
  return ips.length === 2 && isIP(ips[0] ?? '') !== isIP(ips[1] ?? '');
}

export function rangeErrors(field: string, cidr: string): readonly FieldError[] {
  const [address = '', length = ''] = cidr.split('/');
  if (hasLeadingZeros(address) || /^0\d/u.test(length)) {
    return [invalidField(field, cidr, 'must not have leading 0s in IP or prefix length')];
  }
  const range = parseIpRange(cidr);
  if (!range) return [invalidField(field, cidr, 'must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)')];
  if (isMapped(address)) return [invalidField(field, cidr, 'must not have an IPv4-mapped IPv6 address')];
  const isWhole = range.address === range.first;
  return isWhole ? [] : [invalidField(field, cidr, 'must not have bits set beyond the prefix length')];
}

/**
 * Returns a warning for an IP address that is accepted but not in canonical form, which can break programs that compare
 * addresses as strings.
 */
export function ipWarnings(field: string, ip = ''): readonly string[] {
  const plain = withoutLeadingZeros(ip);
  if (hasLeadingZeros(ip)) {
    const invalidSoon = 'will be considered invalid in a future Kubernetes release';
    return [`${field}: non-standard IP address "${ip}" ${invalidSoon}: use "${plain}"`];
  }
  const short = shortIpv6(ip);
  return short === ip ? [] : [`${field}: IPv6 address "${ip}" should be in RFC 5952 canonical format ("${short}")`];
}

/** Returns a warning for an IPv6 CIDR that is valid but not in canonical form. */
export function rangeWarnings(field: string, cidr: string): readonly string[] {
  const range = parseIpRange(cidr);
  if (range?.family !== 'IPv6' || rangeText(range) === cidr) return [];
  return [`${field}: IPv6 CIDR value "${cidr}" should be in RFC 5952 canonical format ("${rangeText(range)}")`];
}
