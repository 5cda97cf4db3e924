/**
 * Allocates equal-sized subnets ("parts") of a cluster CIDR. It always picks the next free subnet after the one it
 * allocated last. A freed subnet is therefore not reused immediately, while traffic for its old pods may still arrive.
 */
import { assert, ipText, parseIpRange } from '@flotilla/base';
import type { ClusterCidr } from '../framework/settings.ts';

export interface Parts {
  /** Allocates the next free subnet and returns it as a CIDR. Returns undefined if all subnets are in use. */
  take(): string | undefined;
  /**
   * Records that a subnet is already assigned to a node. A CIDR that is not one of this allocator's subnets is ignored.
   */
  hold(cidr: string): void;
  free(cidr: string): void;
}

export function divideClusterCidr({ cidr, nodePrefixLength }: ClusterCidr): Parts {
  const whole = parseIpRange(cidr);
  assert(whole !== undefined && whole.prefixLength <= nodePrefixLength, 'a checked range is larger than its parts');
  const { family, first, last, prefixLength } = whole;
  const count = 2 ** (nodePrefixLength - prefixLength);
  const partSize = (last - first + 1n) / BigInt(count);
  /** The first address of each subnet in use. */
  const taken = new Set<bigint>();
  let next = 0;

  const partIn = (text: string): bigint | undefined => {
    const range = parseIpRange(text);
    const isPart = range?.prefixLength === nodePrefixLength && first <= range.first && range.last <= last;
    return isPart && range.family === family ? range.first : undefined;
  };
  return {
    take() {
      if (taken.size >= count) return undefined;
      for (;;) {
        const part = first + BigInt(next) * partSize;
        next = (next + 1) % count;
        if (taken.has(part)) continue;
        taken.add(part);
        return `${ipText(part, family)}/${nodePrefixLength}`;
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
