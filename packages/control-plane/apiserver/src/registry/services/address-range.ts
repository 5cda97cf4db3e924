/** The addresses that services may have, counted from 0. */
import { type IpFamily, OperatingError, ipNumber, ipText, parseIpRange } from '@flotilla/base';
import type { Candidates } from './reservations.ts';

export interface AddressRange extends Candidates {
  readonly cidr: string;
  readonly family: IpFamily;
  contains(address: string): boolean;
}

/**
 * The first addresses are kept for services that ask for a specific one. Other services get them only when all higher
 * ones are taken.
 */
function keptForRequests(size: number): number {
  return size < 16 ? 0 : Math.min(Math.max(16, Math.floor(size / 16)), 256);
}

/** Addresses of a larger IPv6 range are drawn from this many at its beginning; a service may ask for any of the range. */
const drawnMax = 2 ** 32;

/** Without the network's own address and, for IPv4, the last one. @returns undefined for what is no such range */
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

/** One range, or one of each family with a comma between them; services have the family of the first one unless they ask. @throws OperatingError `INVALID_ADDRESS_RANGE` */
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
