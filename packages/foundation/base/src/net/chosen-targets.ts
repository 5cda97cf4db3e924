/**
 * Decides which addresses a machine may connect to when the target was specified by a namespace's user, such as an
 * Ingress backend, a probe's host or an image registry. NetworkPolicies do not apply to traffic from a pod's own
 * machine, and the machine's ports trust that traffic. Without this check, a user who chooses the target would gain the
 * same trust.
 *
 * The check always applies to an IP address, never to a host name. A caller resolves the name once with
 * `allowedAddresses` and dials one of the results, so DNS rebinding cannot bypass the check.
 */
import { once } from 'node:events';
import type { LookupAddress } from 'node:dns';
import { lookup } from 'node:dns/promises';
import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { OperatingError } from '../errors.ts';
import { type Dial, type NetworkAccess, ownNetwork } from './dial.ts';
import { canonicalAddress, ipFamilyOf } from './ip-range.ts';
import { createLookupQueue } from './lookup-queue.ts';
import { isForbiddenTarget, isLoopbackAddress } from './special-addresses.ts';
import { ForbiddenAddressError } from './forbidden-address.ts';

/**
 * Classifies the owner of an IP address that an API object names as a connection target, relative to that object's
 * namespace.
 */
export type AddressHolder =
  /** A pod or Service in the namespace that chose the target. */
  | 'namespace'
  /** A pod or Service in another namespace, or an unused address in the pod or Service CIDRs. */
  | 'cluster'
  /** A node, a load balancer, or the machine that makes the connection. */
  | 'machine'
  | 'outside';

/** The level of trust in the user who specified the target. */
export type TargetTrust =
  /** The namespace enforces the Pod Security level `baseline` or `restricted`. */
  | 'tenant'
  /**
   * The namespace enforces neither of the Pod Security levels `baseline` and `restricted`, so its pods could use the
   * host network anyway.
   */
  | 'privileged'
  /**
   * The target comes from an endpoint object in a privileged namespace. It is trusted most, because the `edit` and
   * `admin` roles cannot write endpoints.
   */
  | 'administrator';

export interface TargetFacts {
  readonly holder: AddressHolder;
  readonly trust: TargetTrust;
  /** True if pod addresses are loopback addresses, as with the process runtime. Default: false. */
  readonly onLoopback?: boolean;
}

/** Returns the reason why the machine must not connect to an IP address, or undefined if the connection is allowed. */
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
  /**
   * Checks an IP address in canonical form. Resolves to the reason why it is forbidden (see `targetRefusal`), or to
   * undefined if it is allowed.
   */
  (address: string): Promise<string | undefined>;
  /**
   * The Kubernetes namespace of the object that specifies the host to connect to. DNS lookups run one at a time for
   * each namespace, and all checks without a namespace share one lookup queue.
   */
  readonly namespace?: string | undefined;
}

const lookupInTurn = createLookupQueue((host) => lookup(host, { all: true }));

/**
 * Resolves a host name or IP address, and returns the addresses that pass `check`, with IPv4 addresses first.
 * @throws OperatingError `ADDRESS_FORBIDDEN` if no address passes, `LOOKUPS_BUSY` if too many lookups are queued, or
 *   Node's DNS lookup errors
 */
export async function allowedAddresses(host: string, check: TargetCheck): Promise<readonly LookupAddress[]> {
  const addresses = (await lookupInTurn(host, check.namespace ?? '')).map(({ address }) => canonicalAddress(address));
  const refusals = await Promise.all(addresses.map(check));
  const allowed = addresses.filter((_, index) => refusals[index] === undefined);
  if (allowed.length === 0)
    throw new ForbiddenAddressError(addresses[0] ?? '', refusals[0] ?? `${host} has no address`);
  return allowed.map((address) => ({ address, family: isIP(address) })).sort((a, b) => a.family - b.family);
}

/**
 * Wraps a dial function so that it connects only to an address that passes `check`. It prefers IPv4, because a pod
 * network may lack IPv6.
 */
export function checkedDial(dial: Dial, check: TargetCheck): Dial {
  return async ({ host, port }, options) => {
    const [first] = await allowedAddresses(host, check);
    return dial({ host: first?.address ?? '', port }, options);
  };
}

/**
 * Checks a host name that another program, such as an HTTP proxy, will resolve and connect to. A name that cannot be
 * resolved on this machine is allowed.
 * @throws OperatingError `ADDRESS_FORBIDDEN` if any of the name's addresses fails `check`, or `LOOKUPS_BUSY` if too
 *   many lookups are queued
 */
export async function checkName(host: string, check: TargetCheck): Promise<void> {
  const [found] = await Promise.allSettled([lookupInTurn(host, check.namespace ?? '')]);
  // A full lookup queue does not mean that the name is unresolvable, so rethrow that error instead of allowing the
  // name.
  if (found.status === 'rejected' && found.reason instanceof OperatingError) throw found.reason;
  for (const { address } of found.status === 'fulfilled' ? found.value : []) {
    const refusal = await check(canonicalAddress(address));
    if (refusal !== undefined) throw new ForbiddenAddressError(canonicalAddress(address), refusal);
  }
}

/**
 * Returns true if an IP address (in canonical form) is assigned to this machine or to the network namespace of
 * `network`.
 */
export async function isOwnAddress(address: string, network: NetworkAccess = ownNetwork): Promise<boolean> {
  const listed = Object.values(networkInterfaces()).flatMap((addresses = []) => addresses);
  if (isLoopbackAddress(address) || listed.some((one) => one.address === address)) return true;
  // `networkInterfaces()` omits links without a carrier, such as an idle bridge, so also ask the kernel. For a local
  // destination the kernel picks that same address as the source, and connecting a UDP socket reveals the source
  // without sending a packet.
  const socket = await network.openDatagrams(ipFamilyOf(address) === 'IPv4' ? 'udp4' : 'udp6');
  try {
    socket.connect(9, address);
    // If the connect fails, the address is not local, because there is always a route to a local address.
    const [connecting] = await Promise.allSettled([once(socket, 'connect')]);
    return connecting.status === 'fulfilled' && socket.address().address === address;
  } finally {
    socket.close();
  }
}
