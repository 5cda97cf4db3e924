/**
 * A local load balancer is an address of this machine, which the proxies serve. The status of the services is the only lasting record of
 * the addresses that are taken.
 */
import type { Service } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { type Ipv4Range, OperatingError, ipv4Number, ipv4Text } from '@flotilla/base';
import type { LoadBalancers } from './provider.ts';

export function localLoadBalancers(range: Ipv4Range, services: () => readonly Service[]): LoadBalancers {
  /** Service → the address that it got in this term; its status may not show the address yet. */
  const given = new Map<string, string>();

  return {
    list: () => Promise.resolve([...given.keys()]),
    async ensure(service) {
      const key = keyOf(service);
      const { loadBalancerIP: wanted = '' } = service.spec;
      const fits = (ip: string | undefined): ip is string => ip !== undefined && (wanted === '' || ip === wanted);
      if (addressesOf(service).some(fits)) return service.status?.loadBalancer?.ingress ?? [];
      const known = given.get(key);
      const taken = new Set([...given.values(), ...services().flatMap(addressesOf)]);
      const ip = fits(known) ? known : freeAddress(range, taken, wanted);
      given.set(key, ip);
      return [{ ip, ipMode: 'VIP' }];
    },
    async remove(key) {
      given.delete(key);
    },
  };
}

/** @param wanted empty: any address. @throws OperatingError `NO_FREE_ADDRESS` */
function freeAddress({ first, size }: Ipv4Range, taken: ReadonlySet<string>, wanted: string): string {
  // The first and the last address of a range stand for the network itself.
  const [lowest, highest] = [first + 1, first + size - 2];
  let address = wanted === '' ? lowest : (ipv4Number(wanted) ?? first);
  if (wanted === '') while (taken.has(ipv4Text(address))) address++;
  if (address >= lowest && address <= highest && !taken.has(ipv4Text(address))) return ipv4Text(address);
  const problem = `${wanted || 'there'} is no free address between ${ipv4Text(lowest)} and ${ipv4Text(highest)}`;
  throw new OperatingError('NO_FREE_ADDRESS', problem);
}

function addressesOf({ status }: Service): readonly string[] {
  return (status?.loadBalancer?.ingress ?? []).flatMap(({ ip }) => ip ?? []);
}
