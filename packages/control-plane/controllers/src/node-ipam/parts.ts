/**
 * Hands out a range in parts of equal size. The next part is the lowest free one after the last part given. So a freed
 * part is not reused at once, while traffic to its old pods may still arrive.
 */
import { type AddressRange, addressRangeText, parseAddressRange } from '@flotilla/api';
import { assert } from '@flotilla/base';
import type { ClusterCidr } from '../framework/settings.ts';

export interface Parts {
  readonly family: AddressRange['family'];
  /** Undefined when all are taken. */
  take(): string | undefined;
  /** Marks a part that a node already has. A range outside of these parts is ignored. */
  hold(cidr: string): void;
  free(cidr: string): void;
}

export function divideClusterCidr({ cidr, nodePrefixLength }: ClusterCidr): Parts {
  const whole = parseAddressRange(cidr);
  assert(whole !== undefined && whole.prefixLength <= nodePrefixLength, 'a checked range is larger than its parts');
  const { family, bits, prefixLength } = whole;
  const network = bits.slice(0, prefixLength);
  const width = nodePrefixLength - prefixLength;
  const count = 2 ** width;
  /** The bits of the parts that are taken. */
  const taken = new Set<string>();
  let next = 0;

  const partIn = (text: string): string | undefined => {
    const range = parseAddressRange(text);
    const isPart = range?.prefixLength === nodePrefixLength && range.bits.startsWith(network);
    return isPart && range.family === family ? range.bits.slice(0, nodePrefixLength) : undefined;
  };
  return {
    family,
    take() {
      if (taken.size >= count) return undefined;
      for (;;) {
        const part = width === 0 ? network : network + next.toString(2).padStart(width, '0');
        next = (next + 1) % count;
        if (taken.has(part)) continue;
        taken.add(part);
        return addressRangeText({ family, bits: part.padEnd(bits.length, '0'), prefixLength: nodePrefixLength });
      }
    },
    hold(text) {
      const part = partIn(text);
      if (part !== undefined) taken.add(part);
    },
    free(text) {
      const part = partIn(text);
      if (part !== undefined) taken.delete(part);
    },
  };
}
