/**
 * Decides where a machine may connect on behalf of a namespace: to an Ingress backend, the host of a probe, or a registry.
 * NetworkPolicies exempt a pod's own machine, and the machine's ports trust it, so whoever chooses its target would gain that trust.
 *
 * The decision is about an address, never a name. A caller resolves the name once with `allowedAddresses` and dials one of the
 * results, so a name that changes its address gains nothing.
 */
import { once } from 'node:events';
import type { LookupAddress } from 'node:dns';
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { OperatingError } from '../errors.ts';
import { type Dial, type NetworkAccess, ownNetwork } from './dial.ts';
import { ipFamilyOf, ipNumber, ipText, shortIpv6 } from './ip-range.ts';
import { createLookupQueue } from './lookup-queue.ts';
import { isForbiddenTarget, isLoopbackAddress } from './special-addresses.ts';

/** The holder of an address, as seen from one namespace. */
export type AddressHolder =
  /** A pod or Service of that namespace. */
  | 'namespace'
  /** Any other pod or Service, or an unused address of their ranges. */
  | 'cluster'
  /** A node, a load balancer, or the machine that dials. */
  | 'machine'
  | 'outside';

/** How far the writer of a target is trusted. */
export type TargetTrust =
  /** The namespace enforces the Pod Security level `baseline` or `restricted`. */
  | 'tenant'
  /** The namespace enforces no level, so its pods could use the machine's network anyway. */
  | 'privileged'
  /** The target is an endpoint in such a namespace. The roles `edit` and `admin` can't write endpoints. */
  | 'administrator';

export interface TargetFacts {
  readonly holder: AddressHolder;
  readonly trust: TargetTrust;
  /** True if pod addresses are loopback addresses, as with the process runtime. Default: false. */
  readonly onLoopback?: boolean;
}

/** Returns why the machine must not connect to an IP address, or undefined if it may. */
export function targetRefusal(address: string, { holder, trust, onLoopback = false }: TargetFacts): string | undefined {
  const allowsLoopback = onLoopback && (trust !== 'tenant' || holder === 'namespace');
  if (isForbiddenTarget(address, { onLoopback: allowsLoopback }))
    return `${address} is a loopback or link-local address`;
  if (holder === 'cluster' && trust !== 'administrator')
    return `${address} is an address of the cluster's pods or Services that this namespace may not use`;
  if (holder === 'machine' && trust === 'tenant')
    return `${address} is an address of a node or load balancer, and the namespace enforces a Pod Security level`;
  return undefined;
}

export interface TargetCheck {
  /** Resolves to the result of `targetRefusal` for an IP address in canonical form. */
  (address: string): Promise<string | undefined>;
  /** The namespace that chose the target. Its names are resolved one at a time. All checks without a namespace share one queue. */
  readonly namespace?: string | undefined;
}

const lookupInTurn = createLookupQueue((host) => lookup(host, { all: true }));

/**
 * Resolves a name or an address, and returns those of its addresses that pass the check, with IPv4 first.
 * @throws OperatingError `ADDRESS_FORBIDDEN` if none passes, `LOOKUPS_BUSY`, and Node's errors of lookups
 */
export async function allowedAddresses(host: string, check: TargetCheck): Promise<readonly LookupAddress[]> {
  const addresses = (await lookupInTurn(host, check.namespace ?? '')).map(({ address }) => canonicalAddress(address));
  const refusals = await Promise.all(addresses.map(check));
  const allowed = addresses.filter((_, index) => refusals[index] === undefined);
  if (allowed.length === 0) throw new OperatingError('ADDRESS_FORBIDDEN', refusals[0] ?? `${host} has no address`);
  return allowed.map((address) => ({ address, family: isIP(address) })).sort((a, b) => a.family - b.family);
}

/** Returns a dial that connects only to an address that passes the check. It prefers IPv4, because a pod network may lack IPv6. */
export function checkedDial(dial: Dial, check: TargetCheck): Dial {
  return async ({ host, port }, options) => {
    const [first] = await allowedAddresses(host, check);
    return dial({ host: first?.address ?? '', port }, options);
  };
}

/**
 * For a name that another program will resolve and dial, such as an HTTP proxy. A name that does not resolve here passes.
 * @throws OperatingError `ADDRESS_FORBIDDEN` if any of its addresses fails the check, or `LOOKUPS_BUSY`
 */
export async function checkName(host: string, check: TargetCheck): Promise<void> {
  const [found] = await Promise.allSettled([lookupInTurn(host, check.namespace ?? '')]);
  // A full queue says nothing about the name, and must not let it pass.
  if (found.status === 'rejected' && found.reason instanceof OperatingError) throw found.reason;
  for (const { address } of found.status === 'fulfilled' ? found.value : []) {
    const refusal = await check(canonicalAddress(address));
    if (refusal !== undefined) throw new OperatingError('ADDRESS_FORBIDDEN', refusal);
  }
}

/** Removes the zone, and turns an IPv4-mapped address such as `::ffff:10.0.0.1` into the IPv4 address that the kernel would dial. */
function canonicalAddress(written: string): string {
  const [address = ''] = written.split('%');
  const number = ipNumber(address) ?? 0n;
  return number >> 32n === 0xffffn ? ipText(number & 0xffff_ffffn, 'IPv4') : shortIpv6(address);
}

/** Whether an IP address in canonical form belongs to this machine, or to the network namespace in which `network` dials. */
export async function isOwnAddress(address: string, network: NetworkAccess = ownNetwork): Promise<boolean> {
  const listed = Object.values(networkInterfaces()).flatMap((addresses = []) => addresses);
  if (isLoopbackAddress(address) || listed.some((one) => one.address === address)) return true;
  // Node does not list a link without a carrier, such as an idle bridge. The kernel reaches a local address from that same
  // address, and connecting a UDP socket shows the source without sending a packet.
  const socket = await network.openDatagrams(ipFamilyOf(address) === 'IPv4' ? 'udp4' : 'udp6');
  try {
    socket.connect(9, address);
    // A local address always has a route.
    const [connecting] = await Promise.allSettled([once(socket, 'connect')]);
    return connecting.status === 'fulfilled' && socket.address().address === address;
  } finally {
    socket.close();
  }
}
