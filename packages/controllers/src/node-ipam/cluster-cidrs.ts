/** Reads the flags that say which addresses pods have. */
import { parseAddressRange } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { ClusterCidr } from '../framework/settings.ts';

/** A range is split into at most 2^16 parts, as in Kubernetes. More is probably a mistake in the flags. */
const partBitsMax = 16;

interface PrefixLengths {
  readonly ipv4: number;
  readonly ipv6: number;
}

/** @throws OperatingError `INVALID_OPTIONS` */
export function clusterCidrsOf(cidrs: readonly string[], ofNodes: PrefixLengths): readonly ClusterCidr[] {
  const families = new Set<number>();
  return cidrs.map((cidr) => {
    const reject = (why: string): OperatingError => new OperatingError('INVALID_OPTIONS', `--cluster-cidr: ${why}`);
    const range = parseAddressRange(cidr);
    if (!range) throw reject(`"${cidr}" is not a CIDR such as 10.244.0.0/16`);
    if (families.has(range.family))
      throw reject(`${cidr} is a second IPv${range.family} CIDR; only one per family is allowed`);
    families.add(range.family);
    const [nodePrefixLength, flag] =
      range.family === 4 ? [ofNodes.ipv4, 'node-cidr-mask-size-ipv4'] : [ofNodes.ipv6, 'node-cidr-mask-size-ipv6'];
    const partBits = nodePrefixLength - range.prefixLength;
    if (partBits < 0 || partBits > partBitsMax || nodePrefixLength > range.bits.length) {
      const most = Math.min(range.bits.length, range.prefixLength + partBitsMax);
      throw reject(`--${flag} must be from ${range.prefixLength} to ${most} for ${cidr}, not ${nodePrefixLength}`);
    }
    return { cidr, nodePrefixLength };
  });
}
