/**
 * Allocates equal-sized subnets ("parts") of a cluster CIDR. It always picks the next free subnet after the one it
 * allocated last. A freed subnet is therefore not reused immediately, while traffic for its old pods may still arrive.
 */
import { type AddressRange, addressRangeText, parseAddressRange } from '@flotilla/api';
import { assert } from '@flotilla/base';
import type { ClusterCidr } from '../framework/settings.ts';

export interface Parts {
  readonly family: AddressRange['family'];
  /** Allocates the next free subnet and returns it as a CIDR. Returns undefined if all subnets are in use. */
  take(): string | undefined;
  /**
   * Records that a subnet is already assigned to a node. A CIDR that is not one of this allocator's subnets is ignored.
   */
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
  /** The network prefixes of the subnets in use, as bit strings. */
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
