/** Reads the ranges of Service addresses from the ServiceCIDR objects in the store. */
import { type ServiceCIDR, serviceCidrs } from '@flotilla/api';
import { type EtcdClient, prefixRange } from '@flotilla/store-client';
import { decodeStored, ifDecodable } from '../../cache/version.ts';
import type { Guard } from '../../store/guard.ts';
import { type AddressRange, parseAddressRange } from './address-range.ts';

export interface ServiceRange extends AddressRange {
  /** Whether the range is being deleted. Services then get no new addresses from it. */
  readonly isEnding: boolean;
  /**
   * A transaction guard that requires the ServiceCIDR to be unchanged, so that no address is allocated from a range
   * whose deletion has just begun.
   */
  readonly guard: Guard;
}

export async function serviceRanges(client: EtcdClient, signal: AbortSignal): Promise<readonly ServiceRange[]> {
  const { kvs } = await client.kv.range(prefixRange(serviceCidrs.resource.storagePrefix), { signal });
  return kvs.flatMap(({ key, value, modRevision }) => {
    const found = ifDecodable(() => decodeStored(value) as ServiceCIDR);
    if (!found) return [];
    const { metadata, spec } = found;
    const guard: Guard = {
      compares: [{ key: Buffer.from(key).toString(), target: 'modRevision', result: 'equal', operand: modRevision }],
      probes: [],
      verdict: () => 'held',
    };
    return usableRanges(spec.cidrs).map((range) => ({
      ...range,
      isEnding: metadata.deletionTimestamp !== undefined,
      guard,
    }));
  });
}

/** Parses CIDRs into address ranges, skipping those that are not valid Service CIDRs. */
export function usableRanges(cidrs: readonly string[] | undefined): readonly AddressRange[] {
  return (cidrs ?? []).flatMap((cidr) => parseAddressRange(cidr) ?? []);
}
