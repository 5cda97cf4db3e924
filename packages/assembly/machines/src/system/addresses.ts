/** A machine's IPv4 addresses and routes, and the choice of the address at which the other machines reach it. */
import { OperatingError, ipv4Number, parseIpv4Range } from '@flotilla/base';
import { type ClusterSettings, type IpRoute, type MachineRecord, cidrsOverlap, queryIp } from '@flotilla/cluster';

export type OwnAddress = Pick<MachineRecord, 'address' | 'interface'>;

/** An entry of `ip -json address`. */
interface Link {
  readonly ifname?: string;
  readonly addr_info?: readonly { readonly local?: string }[];
}

/** The global addresses, also those of an interface whose cable is out. */
export async function ownAddresses(): Promise<readonly OwnAddress[]> {
  const links = await queryIp<Link>('address', 'show', 'scope', 'global');
  return links.flatMap(({ ifname = '', addr_info: infos = [] }) =>
    infos.flatMap(({ local }) => (local === undefined ? [] : { address: local, interface: ifname })),
  );
}

interface AddressChoice {
  /** The value of `--address`: an address, or the name of an interface. */
  readonly given: string | undefined;
  /** The address of a server. Default: the default route decides. */
  readonly peer: string | undefined;
}

/**
 * Without `--address`, a machine that joins takes the address from which it reaches the cluster.
 * @returns the address, and the reason for the choice
 * @throws OperatingError `ADDRESS_UNKNOWN`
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

/** The recorded address while the machine has it; else its successor. Undefined while there is none, as during a DHCP renewal. */
export async function presentAddress(recorded: OwnAddress): Promise<OwnAddress | undefined> {
  const all = await ownAddresses();
  const same = all.find((own) => own.address === recorded.address);
  if (same) return same;
  // A machine must not wander off to another network while its own interface is there.
  const hasInterface = (await queryIp<Link>('link', 'show', 'dev', recorded.interface)).length > 0;
  return hasInterface ? all.find((own) => own.interface === recorded.interface) : sourceAddress(all);
}

/** Returns a sentence for each range of the cluster that would hide a network of this machine. */
export async function overlappingRanges({ podCidr, serviceCidr }: ClusterSettings): Promise<readonly string[]> {
  const routes = await queryIp<IpRoute>('route', 'show');
  const addresses = (await ownAddresses()).map((own): IpRoute => ({ dst: own.address, dev: own.interface }));
  return Object.entries({ pod: podCidr, Service: serviceCidr }).flatMap(([name, cidr]) => {
    const route = [...routes, ...addresses].find((one) => hides(cidr, one));
    const on = route?.dev === undefined ? '' : ` on ${route.dev}`;
    return route ? `the ${name} range ${cidr} overlaps this machine's network ${route.dst}${on}` : [];
  });
}

function hides(cidr: string, { dst, gateway }: IpRoute): boolean {
  const route = ipv4Number(dst) === undefined ? dst : `${dst}/32`;
  // A wider route through a gateway, such as a VPN's 10.0.0.0/8, says nothing about these addresses.
  const isCatchAll = gateway !== undefined && (parseIpv4Range(route)?.size ?? 0) > (parseIpv4Range(cidr)?.size ?? 0);
  return !isCatchAll && cidrsOverlap(cidr, route);
}
