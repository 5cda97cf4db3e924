/** Parses Service CIDRs into ranges of allocatable addresses, which are indexed from 0. */
import { type IpFamily, OperatingError, ipNumber, ipText, parseIpRange } from '@flotilla/base';
import type { Candidates } from './reservations.ts';

export interface AddressRange extends Candidates {
  readonly cidr: string;
  readonly family: IpFamily;
  contains(address: string): boolean;
}

/**
 * Returns the number of addresses at the start of a range that are reserved for Services that request a specific
 * address. Other Services get them only when all higher addresses are allocated.
 */
function keptForRequests(size: number): number {
  return size < 16 ? 0 : Math.min(Math.max(16, Math.floor(size / 16)), 256);
}

/**
 * Maximum number of addresses, from the start of a range, that automatic allocation chooses from. A Service can still
 * request any address of a larger IPv6 range.
 */
const drawnMax = 2 ** 32;

/**
 * Parses a Service CIDR. The range excludes the network address and, for IPv4, the broadcast address. Returns undefined
 * if the CIDR is invalid or its prefix length is not supported.
 */
export function parseAddressRange(cidr: string): AddressRange | undefined {
  const range = parseIpRange(cidr);
  if (!range || range.prefixLength < 8 || range.prefixLength > (range.family === 'IPv4' ? 30 : 126)) return undefined;
  const { family, first } = range;
  const last = family === 'IPv4' ? range.last - 1n : range.last;
  const size = Math.min(Number(last - first), drawnMax);
  return {
    cidr,
    family,
    size,
    drawnFrom: keptForRequests(size),
    at: (index) => ipText(first + 1n + BigInt(index), family),
    contains(candidate) {
      const number = ipNumber(candidate);
      return (
        number !== undefined && candidate.includes(':') === (family === 'IPv6') && number > first && number <= last
      );
    },
  };
}

/**
 * Parses one Service CIDR, or a comma-separated pair with one CIDR of each IP family. The first CIDR determines the
 * default family of Services.
 * @throws OperatingError `INVALID_ADDRESS_RANGE` if a CIDR is invalid or both have the same family.
 */
export function addressRanges(cidrs: string): readonly AddressRange[] {
  const ranges = cidrs.split(',').map((cidr) => {
    const range = parseAddressRange(cidr.trim());
    if (range) return range;
    const message = `"${cidr}" is not a CIDR from /8 to /30 (IPv6: /126), such as 10.96.0.0/12 or fd00:10:96::/112`;
    throw new OperatingError('INVALID_ADDRESS_RANGE', message);
  });
  if (new Set(ranges.map(({ family }) => family)).size === ranges.length) return ranges;
  throw new OperatingError(
    'INVALID_ADDRESS_RANGE',
    `"${cidrs}" has two ranges of the same IP family; specify at most one of each`,
  );
}
