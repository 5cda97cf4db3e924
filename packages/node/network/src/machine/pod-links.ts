/**
 * Decides which of the pods' veth pairs need a repair, and computes the commands for it. The runtime or the `ptp` CNI
 * plugin creates each pair. The kubelet records a link's configuration when it first sees the link, and later restores
 * any part that is missing. All functions here are pure; `pod-link-keeper.ts` runs the commands.
 */
import { ipFamilyOf, ipv4Text } from '@flotilla/base';
import { isWithin } from './route-plan.ts';
import type { Correction, KernelNetwork, KernelRoute, Link, NodeRanges } from './kernel-network.ts';

export interface PodLink {
  readonly name: string;
  readonly index: number;
  readonly mtu: number;
  /** Identifies the pod's network namespace for as long as that exists. */
  readonly namespaceId: number | undefined;
  /** The host's addresses on the link, which the pod uses as its gateways, without prefix lengths. */
  readonly routers: readonly string[];
  /** A route to each of the pod's addresses. */
  readonly routes: readonly KernelRoute[];
}

/**
 * Returns the pod links that currently exist, each with the addresses and routes that it should have.
 * @param known the pod links of the previous reconciliation pass
 */
export function findPodLinks(known: readonly PodLink[], node: NodeRanges, kernel: KernelNetwork): readonly PodLink[] {
  const knownByIndex = new Map(known.map((link) => [link.index, link]));
  return kernel.links.flatMap((link): readonly PodLink[] => {
    if (!/^(pod|veth)[\da-f]{8}$/.test(link.ifname)) return [];
    const before = knownByIndex.get(link.ifindex);
    const found = kernel.podRoutes.filter(({ dev, dst }) => dev === link.ifname && !dst.includes('/'));
    const addresses = link.addr_info.filter(({ scope }) => scope === 'global').map(({ local }) => local);
    const ownAddresses = addresses.filter((address) => isWithin(address, node.ownRanges));
    const routers = addMissingFamilies(before?.routers ?? [], ownAddresses, (address) => address);
    const routesToPod = found.filter(({ dst }) => !addresses.includes(dst) && !routers.includes(dst));
    const routes = addMissingFamilies(before?.routes ?? routesInName(link, node), routesToPod, ({ dst }) => dst);
    if (routes.length === 0) return [];
    const { ifname: name, ifindex: index, mtu, link_netnsid: namespaceId } = link;
    return [{ name, index, mtu, namespaceId, routes, routers }];
  });
}

/**
 * Extends the recorded addresses or routes of a link. A current entry is added only if no entry of its IP family has
 * been recorded yet, which happens when the kubelet first sees a dual-stack link before its IPv6 part is set up. Any
 * other new entry comes from another program, and is ignored.
 */
function addMissingFamilies<Entry>(
  recorded: readonly Entry[],
  current: readonly Entry[],
  addressOf: (entry: Entry) => string,
): readonly Entry[] {
  const recordedFamilies = new Set(recorded.map(addressOf).map(ipFamilyOf));
  return [...recorded, ...current.filter((entry) => !recordedFamilies.has(ipFamilyOf(addressOf(entry))))];
}

/**
 * Derives the route to a pod from the name of its network interface on the host. The sandbox runtime encodes the pod IP
 * in that name, so the route can be restored even if it was lost while no kubelet was running.
 */
function routesInName({ ifname }: Link, { nodeAddress, ownRanges }: NodeRanges): PodLink['routes'] {
  if (!ifname.startsWith('pod')) return [];
  const dst = ipv4Text(Number.parseInt(ifname.slice('pod'.length), 16));
  return isWithin(dst, ownRanges) ? [{ dst, prefsrc: nodeAddress }] : [];
}

/**
 * Returns the `ip` commands that repair the host end of a pod's existing veth pair: they bring it up, and restore its
 * addresses and routes.
 */
export function podLinkCorrections(
  { name, routers, routes }: PodLink,
  kernel: Pick<KernelNetwork, 'links' | 'podRoutes'>,
): readonly Correction[] {
  const link = kernel.links.find(({ ifname }) => ifname === name);
  return [
    ...(link?.flags.includes('UP') === true ? [] : [`link set ${name} up`]),
    ...routers
      .filter((router) => link?.addr_info.some(({ local }) => local === router) !== true)
      .map((router) => `address replace ${addressOnLink(router, name)}`),
    ...routes
      .filter((route) => !kernel.podRoutes.some(({ dst, dev }) => dst === route.dst && dev === name))
      .map(({ dst, prefsrc, scope = 'link' }) => {
        const source = prefsrc === undefined ? '' : ` src ${prefsrc}`;
        return `route replace ${dst} dev ${name} scope ${scope}${source}`;
      }),
  ].map((command) => ({ tool: 'ip', command }));
}

function addressOnLink(address: string, link: string): string {
  return `${address} dev ${link}${ipFamilyOf(address) === 'IPv6' ? ' nodad' : ''}`;
}

/** Returns the links in `known` that have been deleted, and that no other link has replaced. */
export function findLostLinks(known: readonly PodLink[], { links, podRoutes }: KernelNetwork): readonly PodLink[] {
  // Skip a link whose namespace ID or pod IP is in use again: a new namespace may have reused the ID, and a new pod may
  // have been given the address.
  const connected = new Set(links.map(({ link_netnsid: id }) => id));
  // A route to the pod IP normally means that a new pod has that address. But the routes are read before the links, so
  // the route may belong to a link that was deleted between the two queries. Only routes of existing links are used.
  const linkNames = new Set(links.map(({ ifname }) => ifname));
  const routed = new Set(podRoutes.filter(({ dev = '' }) => linkNames.has(dev)).map(({ dst }) => dst));
  return known.filter(
    ({ namespaceId, routes }) => !connected.has(namespaceId) && !routes.some(({ dst }) => routed.has(dst)),
  );
}

/**
 * Returns the `ip` commands that configure the pod's end of a recreated veth pair. They can be repeated after an attempt
 * that failed halfway.
 */
export function podEndCommands({ routers, routes }: PodLink, nodeAddress: string): readonly string[] {
  const perAddress = routes.flatMap(({ dst }) => {
    const router = routers.find((address) => ipFamilyOf(address) === ipFamilyOf(dst)) ?? nodeAddress;
    return [
      `address replace ${addressOnLink(dst, 'eth0')}`,
      `route replace ${router} dev eth0`,
      `route replace default via ${router}`,
    ];
  });
  return ['link set eth0 up', ...perAddress];
}
