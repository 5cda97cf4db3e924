/**
 * Provides operations on inclusive ranges of numbers, such as IP addresses and ports. The bounds are `bigint`s because
 * IPv6 addresses have 128 bits.
 */
import { type IpFamily, ipText, parseIpRange } from '@flotilla/base';

export interface Range {
  readonly first: bigint;
  readonly last: bigint;
}

export const allAddresses: Readonly<Record<IpFamily, Range>> = {
  IPv4: { first: 0n, last: (1n << 32n) - 1n },
  IPv6: { first: 0n, last: (1n << 128n) - 1n },
};

/** Merges overlapping and adjacent ranges, and returns the result in ascending order. */
export function mergeRanges(ranges: readonly Range[]): readonly Range[] {
  const result: Range[] = [];
  for (const { first, last } of [...ranges].sort((a, b) => (a.first < b.first ? -1 : 1))) {
    const before = result.at(-1);
    if (before && first <= before.last + 1n)
      result[result.length - 1] = { first: before.first, last: before.last > last ? before.last : last };
    else result.push({ first, last });
  }
  return result;
}

/** Returns the parts of the range `whole` that none of the ranges in `others` covers. */
export function subtractRanges(whole: Range, others: readonly Range[]): readonly Range[] {
  const left: Range[] = [];
  let from = whole.first;
  for (const { first, last } of mergeRanges(others)) {
    if (from > whole.last) break;
    if (first > from) left.push({ first: from, last: first <= whole.last ? first - 1n : whole.last });
    if (last >= from) from = last + 1n;
  }
  return from <= whole.last ? [...left, { first: from, last: whole.last }] : left;
}

/**
 * Converts a CIDR to a list with one range. The list is empty if the CIDR is invalid or belongs to the other IP family.
 */
export function addressRanges(cidr: string, family: IpFamily): readonly Range[] {
  const range = parseIpRange(cidr.trim());
  return range?.family === family ? [{ first: range.first, last: range.last }] : [];
}

export function rangesInclude(ranges: readonly Range[], number: bigint): boolean {
  return ranges.some(({ first, last }) => first <= number && number <= last);
}

/** Formats an address range in nftables syntax: a single address, or `first-last`. */
export function addressText({ first, last }: Range, family: IpFamily): string {
  return first === last ? ipText(first, family) : `${ipText(first, family)}-${ipText(last, family)}`;
}

export function portText({ first, last }: Range): string {
  return first === last ? String(first) : `${first}-${last}`;
}
