/** Reads a machine's IPv4 addresses and routes, and chooses the address at which other machines reach it. */
import { OperatingError, cidrsOverlap, ipv4Number, parseIpv4Range } from '@flotilla/base';
import { type ClusterSettings, type IpRoute, type MachineRecord, queryIp } from '@flotilla/cluster';

export type OwnAddress = Pick<MachineRecord, 'address' | 'interface'>;

export interface AssignedAddress extends OwnAddress {
  readonly prefixLength: number;
  /** True if the address has a limited lifetime, as a DHCP lease does. */
  readonly isDynamic: boolean;
  /** True if the address is on a link with broadcast and ARP, such as Ethernet. WireGuard has neither. */
  readonly hasArp: boolean;
}

/** One interface in the output of `ip -json address`. */
interface Link {
  readonly ifname?: string;
  readonly flags?: readonly string[];
  readonly addr_info?: readonly { readonly local?: string; readonly prefixlen?: number; readonly dynamic?: boolean }[];
}

/** Returns the machine's addresses with global scope, including those on interfaces whose cable is unplugged. */
export async function assignedAddresses(): Promise<readonly AssignedAddress[]> {
  const links = await queryIp<Link>('address', 'show', 'scope', 'global');
  const hasArp = (flags: readonly string[]): boolean => flags.includes('BROADCAST') && !flags.includes('NOARP');
  return links.flatMap(({ ifname = '', flags = [], addr_info: infos = [] }) =>
    infos.flatMap(({ local, prefixlen: prefixLength = 32, dynamic: isDynamic = false }) =>
      local === undefined ? [] : { address: local, interface: ifname, prefixLength, isDynamic, hasArp: hasArp(flags) },
    ),
  );
}

export async function ownAddresses(): Promise<readonly OwnAddress[]> {
  return (await assignedAddresses()).map((one) => ({ address: one.address, interface: one.interface }));
}

/**
 * The IPv4 address of a worker that has only IPv6, for its pods' gateway and its own programs. It never leaves the machine,
 * and is from the range that RFC 7335 reserves for that.
 */
const standInAddress: OwnAddress = { address: '192.0.0.2', interface: 'flotilla-self' };

/** Creates or deletes the link with {@link standInAddress}, if the machine uses that address. Idempotent. */
export async function setStandInAddress(own: OwnAddress, state: 'present' | 'absent'): Promise<void> {
  if (own.interface !== standInAddress.interface) return;
  if (state === 'absent') return void (await queryIp('link', 'delete', own.interface));
  // A bridge without ports is a link that every kernel with containers can make.
  await queryIp('link', 'add', own.interface, 'up', 'type', 'bridge');
  await queryIp('address', 'replace', `${own.address}/32`, 'dev', own.interface);
}

interface AddressChoice {
  /** The value of `--address`: an address, or the name of an interface. */
  readonly given: string | undefined;
  /**
   * The address of the server that this machine joins. The route to it determines the machine's own address. Default:
   * the default route is used.
   */
  readonly peer: string | undefined;
}

/**
 * Chooses the machine's own address. Without `--address`, a joining machine uses the source address of its route to the
 * cluster.
 * @returns the address, and the reason why it was chosen
 * @throws OperatingError `ADDRESS_UNKNOWN` if `--address` is not on this machine, or no address can be chosen
 */
export async function chooseAddress({ given, peer }: AddressChoice): Promise<OwnAddress & { readonly why: string }> {
  const all = await ownAddresses();
  const unknown = (problem: string): OperatingError => {
    const list = all.map((own) => `${own.address} (${own.interface})`).join(', ');
    const advice = list === '' ? 'it has no IPv4 address besides loopback' : `give --address one of ${list}`;
    return new OperatingError('ADDRESS_UNKNOWN', `${problem}: ${advice}`);
  };
  if (given !== undefined) {
    const named = all.find((own) => own.address === given || own.interface === given);
    if (!named) throw unknown(`--address ${given} is not an address or interface of this machine`);
    return { ...named, why: 'as --address says' };
  }
  if (peer?.startsWith('[') === true) {
    const own = await sourceAddress(all);
    return own ? { ...own, why: 'which has the default route' } : { ...standInAddress, why: 'for lack of IPv4' };
  }
  const routed = await sourceAddress(all, peer);
  if (routed) return { ...routed, why: peer === undefined ? 'which has the default route' : `which leads to ${peer}` };
  const [only] = all;
  if (only && all.length === 1) return { ...only, why: 'the only one' };
  throw unknown('this machine has no default route that tells which interface to use');
}

async function sourceAddress(all: readonly OwnAddress[], peer?: string): Promise<OwnAddress | undefined> {
  const [route] = await (peer === undefined
    ? queryIp<IpRoute>('route', 'show', 'default')
    : queryIp<IpRoute>('route', 'get', peer));
  return all.find((own) => own.address === route?.prefsrc) ?? all.find((own) => own.interface === route?.dev);
}

/**
 * Returns the interface on which the machine looks for a replacement address. This is the recorded interface as long as
 * it exists, so that the machine does not switch to another network. Otherwise it is the interface of the default
 * route.
 */
export async function successorInterface(recorded: string): Promise<string | undefined> {
  if ((await queryIp<Link>('link', 'show', 'dev', recorded)).length > 0) return recorded;
  return (await sourceAddress(await ownAddresses()))?.interface;
}

/**
 * Returns a message for each of the cluster's CIDR ranges that overlaps one of this machine's networks, and would make
 * that network unreachable.
 * @param link the only interface to check, on a machine that already has routes for the cluster's ranges
 */
export async function overlappingRanges(
  { podCidr, serviceCidr }: ClusterSettings,
  link?: string,
): Promise<readonly string[]> {
  const routes = await queryIp<IpRoute>('route', 'show');
  const addresses = (await ownAddresses()).map((own): IpRoute => ({ dst: own.address, dev: own.interface }));
  return Object.entries({ pod: podCidr, Service: serviceCidr }).flatMap(([name, cidr]) => {
    const route = [...routes, ...addresses].find((one) => (link === undefined || one.dev === link) && hides(cidr, one));
    const on = route?.dev === undefined ? '' : ` on ${route.dev}`;
    return route ? `the ${name} range ${cidr} overlaps this machine's network ${route.dst}${on}` : [];
  });
}

function hides(cidr: string, { dst, gateway }: IpRoute): boolean {
  const route = ipv4Number(dst) === undefined ? dst : `${dst}/32`;
  // A broader route through a gateway, such as a VPN's 10.0.0.0/8, is ignored, because it does not show that these
  // addresses are in use.
  const isCatchAll = gateway !== undefined && (parseIpv4Range(route)?.size ?? 0) > (parseIpv4Range(cidr)?.size ?? 0);
  return !isCatchAll && cidrsOverlap(cidr, route);
}
