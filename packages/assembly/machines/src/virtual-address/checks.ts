/**
 * Contains the preflight checks for `--virtual-ip`. Each check returns a list of problems, one sentence per problem.
 */
import { isServableAddress } from '@flotilla/api';
import { type Clock, ipv4Number, isInRanges, parseIpv4Range, shellWord, poll } from '@flotilla/base';
import type { ClusterSettings } from '@flotilla/cluster';
import { type AssignedAddress, assignedAddresses } from '../system/addresses.ts';
import { holderTimings } from './holder.ts';
import { openLink } from './link.ts';

/**
 * The number of ARP probes sent to check that the address is free. Several are needed because a switch may drop the
 * first packets, and a sleeping device replies late.
 */
const probes = 6;

const subnetOf = ({ address, prefixLength }: AssignedAddress): string => `${address}/${prefixLength}`;

/**
 * Returns the machine's addresses that are in the same subnet as the virtual address, and on a link that supports ARP.
 */
export function addressesBeside(virtual: string, assigned: readonly AssignedAddress[]): readonly AssignedAddress[] {
  return assigned.filter((one) => one.hasArp && one.address !== virtual && isInRanges(virtual, [subnetOf(one)]));
}

/**
 * Returns the problems with a virtual address that can be found from the machine's configuration alone, without sending
 * any packet.
 */
export function placementProblems(
  virtual: string,
  { podCidr, serviceCidr }: ClusterSettings,
  assigned: readonly AssignedAddress[],
): readonly string[] {
  const flag = `--virtual-ip ${shellWord(virtual)}`;
  if (!isServableAddress(virtual))
    return [`${flag} is not an IPv4 address that a machine can have: write it like 192.0.2.100`];
  const own = assigned.find(({ address }) => address === virtual);
  if (own) return [`${flag} is this machine's own address on ${own.interface}: choose one that no machine has`];
  const range = [podCidr, serviceCidr].find((cidr) => isInRanges(virtual, [cidr]));
  if (range !== undefined)
    return [`${flag} is in the cluster's range ${range}: choose a free address of the servers' subnet`];
  const [beside] = addressesBeside(virtual, assigned);
  if (!beside) {
    const subnets = assigned.filter((one) => one.hasArp).map((one) => `${subnetOf(one)} on ${one.interface}`);
    const has = subnets.length === 0 ? 'it has no Ethernet link' : `it has ${subnets.join(', ')}`;
    return [
      `${flag} is outside this machine's subnets (${has}): the servers must share an Ethernet subnet with it. In a cloud, use a load balancer instead`,
    ];
  }
  const { first = 0, size = 0 } = parseIpv4Range(subnetOf(beside)) ?? {};
  const isReserved = size > 2 && [first, first + size - 1].includes(ipv4Number(virtual) ?? -1);
  return isReserved ? [`${flag} is the network or broadcast address of ${subnetOf(beside)}: choose another`] : [];
}

/**
 * Checks the virtual address of a new or restored cluster, and sends ARP probes to find out whether another machine
 * already uses it. Changes nothing.
 */
export async function virtualAddressProblems(
  settings: ClusterSettings,
  { clock, signal }: { readonly clock: Clock; readonly signal: AbortSignal },
): Promise<readonly string[]> {
  const { virtualAddress: address } = settings;
  if (address === undefined) return [];
  const assigned = await assignedAddresses();
  const [problems, [beside]] = [placementProblems(address, settings, assigned), addressesBeside(address, assigned)];
  if (problems.length > 0 || !beside) return problems;
  const users = new Set<string>();
  const link = await openLink({ name: beside.interface, address, onHeard: ({ mac }) => users.add(mac), clock });
  let sent = 0;
  const probe = async (): Promise<boolean> => {
    if (sent++ === probes || users.size > 0) return true;
    await link.perform(['probe']);
    return false;
  };
  try {
    await poll(probe, { clock, interval: holderTimings.probeEveryMs, wakeSignals: [signal] });
  } finally {
    await link.close();
  }
  return [...users].map(
    (mac) =>
      `--virtual-ip ${address} is in use by the machine with the hardware address ${mac}: choose a free address, which no DHCP server hands out`,
  );
}
