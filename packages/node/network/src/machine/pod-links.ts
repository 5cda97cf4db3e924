/**
 * Tracks and repairs the host ends of the pods' veth pairs. The runtime or the `ptp` CNI plugin creates each pair. The
 * kubelet records a link's configuration when it first sees the link, and later restores any part that is missing.
 */
import { OperatingError, ipFamilyOf, ipv4Text } from '@flotilla/base';
import { isWithin } from './route-plan.ts';
import { runTool } from './run-tool.ts';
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
 * Returns the pod links that currently exist, each with the addresses and routes that it has now or had in an earlier
 * pass. This is a pure function.
 */
export function findPodLinks(known: readonly PodLink[], node: NodeRanges, kernel: KernelNetwork): readonly PodLink[] {
  const knownByIndex = new Map(known.map((link) => [link.index, link]));
  return kernel.links.flatMap((link): readonly PodLink[] => {
    if (!/^(pod|veth)[\da-f]{8}$/.test(link.ifname)) return [];
    const before = knownByIndex.get(link.ifindex);
    const found = kernel.podRoutes.filter(({ dev, dst }) => dev === link.ifname && !dst.includes('/'));
    const routers = link.addr_info.filter(({ scope }) => scope === 'global').map(({ local }) => local);
    const all = [
      ...found.filter(({ dst }) => !routers.includes(dst)),
      ...routesInName(link, node),
      ...(before?.routes ?? []),
    ];
    const routes = [...new Map(all.map((route) => [route.dst, route])).values()];
    if (routes.length === 0) return [];
    const { ifname: name, ifindex: index, mtu, link_netnsid: namespaceId } = link;
    const ownRouters = routers.filter((address) => isWithin(address, node.ownRanges));
    return [{ name, index, mtu, namespaceId, routes, routers: before?.routers.length ? before.routers : ownRouters }];
  });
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
 * addresses and routes. This is a pure function.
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

/**
 * Returns the veth interfaces in `known` that have been deleted although their pods are still running. This is a pure
 * function.
 * @param runningAddresses the IPs of the node's pods that are running and not terminating
 */
export function findLostLinks(
  known: readonly PodLink[],
  runningAddresses: ReadonlySet<string>,
  { links, podRoutes }: KernelNetwork,
): readonly PodLink[] {
  // Skip a link whose namespace ID or pod IP is in use again: a new namespace may have reused the ID, and a new pod may
  // have been given the address.
  const connected = new Set(links.map(({ link_netnsid: id }) => id));
  const routed = new Set(podRoutes.map(({ dst }) => dst));
  return known.filter(
    ({ namespaceId, routes }) =>
      !connected.has(namespaceId) && routes.some(({ dst }) => runningAddresses.has(dst) && !routed.has(dst)),
  );
}

/**
 * Reconnects a pod's network namespace with a new veth pair, without restarting the pod.
 * @throws OperatingError `NETWORK_SETUP_FAILED` if a command fails, or no process runs in the namespace
 */
export async function reconnectPod(link: PodLink, nodeAddress: string): Promise<void> {
  const { name, mtu, namespaceId, routers, routes } = link;
  const listing = await runTool(['lsns', '--type=net', '--noheadings', '--raw', '--output=NETNSID,PID']);
  const pid = new RegExp(`^${namespaceId} ([1-9]\\d*)$`, 'm').exec(listing)?.[1];
  if (pid === undefined) {
    const message = `the pod at ${routes[0]?.dst} has lost its link ${name}, which can't be recreated because no process runs in the pod: delete the pod`;
    throw new OperatingError('NETWORK_SETUP_FAILED', message);
  }
  const onMachine = [
    `link add ${name} mtu ${mtu} type veth peer name eth0 mtu ${mtu} netns ${pid}`,
    ...podLinkCorrections(link, { links: [], podRoutes: [] }).map(({ command }) => command),
  ];
  const inPod = routes.flatMap(({ dst }) => {
    const router = routers.find((address) => ipFamilyOf(address) === ipFamilyOf(dst)) ?? nodeAddress;
    return [
      `address add ${addressOnLink(dst, 'eth0')}`,
      `route add ${router} dev eth0`,
      `route add default via ${router}`,
    ];
  });
  await runTool(['ip', '-batch', '-'], { input: `${onMachine.join('\n')}\n` });
  const input = `link set eth0 up\n${inPod.join('\n')}\n`;
  await runTool(['nsenter', `--target=${pid}`, '--net', 'ip', '-batch', '-'], { input });
}
