/**
 * Sets up the networks of the nodes of a local cluster. Each node has its own network namespace, address and pod CIDR.
 * A bridge in the cluster's network namespace connects the nodes and is their default gateway, and each node has a
 * route to every other node's pod CIDR.
 */
import { type IpRange, ipText, parseIpRange, OperatingError, errorMessageOf } from '@flotilla/base';
import { readScript } from '@flotilla/base/child-process';
import type { NodeIpv6 } from '@flotilla/network';
import type { OwnedNamespaces } from './cluster-namespaces.ts';
import { nodeNetworkName } from './cluster-namespaces.ts';

export interface NetworkNode {
  readonly name: string;
  readonly address: string;
  /** The node's IPv4 pod CIDR, such as `10.244.1.0/24`. */
  readonly podCidr: string;
  /** The node's IPv6 address and pod CIDR. Set only in a dual-stack cluster. */
  readonly ipv6?: NodeIpv6 | undefined;
}

export interface NodeNetworksOptions {
  readonly nodes: readonly NetworkNode[];
  /** The bridge's address, with the prefix length of the node network, e.g. `10.243.0.1/24`. */
  readonly gateway: string;
  /** The Service CIDR. Each node routes it to its loopback interface, where the node's proxy receives the traffic. */
  readonly serviceCidr: string;
  /** The IPv6 gateway and Service CIDR, in a dual-stack cluster. */
  readonly ipv6?: { readonly gateway: string; readonly serviceCidr: string } | undefined;
}

const script = readScript(new URL('./node-networks.sh', import.meta.url));

export function createNodeNetworks(namespaces: OwnedNamespaces, options: NodeNetworksOptions): Promise<void> {
  const { nodes, gateway, ipv6 } = options;
  const own = [
    'link add nodes type bridge',
    `address add ${gateway} dev nodes`,
    'link set nodes up',
    ...(ipv6 ? [`address add ${ipv6.gateway} dev nodes nodad`] : []),
    ...nodes.flatMap((node) => routesTo(node, options)),
  ];
  return namespaces.run(script, [batch(own), ...nodes.flatMap((node, i) => nodeArguments(node, i, options))]);
}

/**
 * Creates the network of one more node, and adds routes to it on the existing nodes in `options`, which keep running.
 */
export async function addNodeNetwork(
  namespaces: OwnedNamespaces,
  options: NodeNetworksOptions,
  node: NetworkNode,
): Promise<void> {
  const routes = batch(routesTo(node, options));
  await namespaces.run(script, [routes, ...nodeArguments(node, options.nodes.length, options)]);
  await namespaces.run(onEachNode, [routes, ...options.nodes.map(({ name }) => nodeNetworkName(name))]);
}

function nodeArguments(node: NetworkNode, index: number, options: NodeNetworksOptions): readonly string[] {
  const { nodes, gateway, serviceCidr, ipv6 } = options;
  const [router = '', prefixLength = ''] = gateway.split('/');
  const commands = [
    'link set lo up',
    'link set eth0 up',
    `address add ${node.address}/${prefixLength} dev eth0`,
    `route add default via ${router}`,
    `route add local ${serviceCidr} dev lo`,
    ...(ipv6 && node.ipv6
      ? [
          `address add ${node.ipv6.nodeAddress}/${ipv6.gateway.split('/')[1]} dev eth0 nodad`,
          `route add default via ${ipv6.gateway.split('/')[0]}`,
          `route add local ${ipv6.serviceCidr} dev lo`,
        ]
      : []),
    ...nodes.filter(({ name }) => name !== node.name).flatMap((other) => routesTo(other, options)),
  ];
  return [nodeNetworkName(node.name), batch(commands), `node${index + 1}`];
}

const loadBalancerScript = readScript(new URL('./load-balancer-routes.sh', import.meta.url));

/**
 * Makes pods that are created from now on send their traffic for `cidr`, a load balancer range in 127.0.0.0/8, to their
 * node's proxy. This needs nftables.
 */
export function routeLoadBalancers(
  namespaces: OwnedNamespaces,
  nodes: readonly NetworkNode[],
  cidr: string,
): Promise<void> {
  return namespaces.run(loadBalancerScript, [
    cidr,
    ...nodes.flatMap(({ name, address }) => [nodeNetworkName(name), address]),
  ]);
}

const ingressScript = readScript(new URL('./ingress-routes.sh', import.meta.url));

export interface IngressRoutes {
  /** The ingress controller's address in the cluster network. */
  readonly clusterAddress: string;
  /** The ingress controller's loopback address on the host, which is shown in the status of Ingresses. */
  readonly machineAddress: string;
  /** The ports on which the ingress controller is served at 127.0.0.1 on the host. */
  readonly localhostPorts: readonly number[];
}

/**
 * A shell script that loads the ingress rules into every network namespace, and fails at the end if any load failed. It
 * skips a namespace that cannot be entered because it is just being created or deleted.
 */
const loadIngressRules = `refused=
for network in /run/netns/*; do
  nsenter --net="$network" true 2>/dev/null || continue
  nsenter --net="$network" nft -f /run/ingress.nft || [ ! -e "$network" ] || refused="$refused $(basename "$network")"
done
[ -z "$refused" ] || { echo "the rules are missing in the networks$refused" >&2; exit 1; }`;

/**
 * Lets all current and future pods reach the ingress controller at the same loopback addresses as the host does. Call
 * `routeLoadBalancers` first.
 * @throws OperatingError `ROUTES_INCOMPLETE` if the rules could not be loaded in some network namespaces; they are
 *   still loaded in all others
 */
export async function routeIngress(namespaces: OwnedNamespaces, routes: IngressRoutes): Promise<void> {
  const { clusterAddress, machineAddress, localhostPorts } = routes;
  await namespaces.run(ingressScript, [clusterAddress, machineAddress, localhostPorts.join()]);
  await namespaces.run(loadIngressRules, []).catch((cause: unknown) => {
    throw new OperatingError('ROUTES_INCOMPLETE', errorMessageOf(cause), { cause });
  });
}

/**
 * A shell script that runs a batch of `ip` commands on each node. Its arguments are the commands, followed by the names
 * of the nodes' network namespaces.
 */
const onEachNode = `set -e
commands=$1
shift
for network; do printf "%s" "$commands" | ip -n "$network" -batch -; done`;

/**
 * Routes additional Service CIDRs to each node's loopback interface, like the first Service CIDR. A CIDR that overlaps
 * node or pod addresses is skipped, because its route would capture their traffic.
 * @returns a function to call with all current Service CIDRs whenever they change; calls must not overlap
 */
export function serviceRangeRoutes(
  namespaces: OwnedNamespaces,
  { nodes, gateway, serviceCidr, ipv6 }: NodeNetworksOptions,
): (cidrs: readonly string[]) => Promise<void> {
  const rangesOf = (cidrs: readonly (string | undefined)[]): readonly IpRange[] =>
    cidrs.flatMap((cidr = '') => parseIpRange(cidr) ?? []);
  const taken = rangesOf([gateway, ipv6?.gateway, ...nodes.flatMap((node) => [node.podCidr, node.ipv6?.podCidr])]);
  const isFree = ({ family, first, last }: IpRange): boolean =>
    !taken.some((other) => other.family === family && other.first <= last && first <= other.last);
  const formatCidr = ({ family, first, prefixLength }: IpRange): string => `${ipText(first, family)}/${prefixLength}`;
  const firstRanges = rangesOf([serviceCidr, ipv6?.serviceCidr]).map(formatCidr);
  let present: readonly string[] = [];
  return async (cidrs) => {
    const usable = rangesOf(cidrs).filter((range) => isFree(range) && (range.family === 'IPv4' || ipv6));
    const wanted = [...new Set(usable.map(formatCidr))].filter((range) => !firstRanges.includes(range));
    const commands = [
      ...wanted.filter((range) => !present.includes(range)).map((range) => `route replace local ${range} dev lo`),
      // Run `route replace` before each `route delete`, so that the route is sure to exist. Otherwise the delete could
      // fail when a half-applied change is retried.
      ...present
        .filter((range) => !wanted.includes(range))
        .flatMap((range) => [`route replace local ${range} dev lo`, `route delete local ${range} dev lo`]),
    ];
    if (commands.length === 0) return;
    await namespaces.run(onEachNode, [batch(commands), ...nodes.map(({ name }) => nodeNetworkName(name))]);
    present = wanted;
  };
}

/** Returns the `ip` commands that add routes to a node's pod CIDRs. */
function routesTo({ podCidr, address, ipv6 }: NetworkNode, cluster: NodeNetworksOptions): readonly string[] {
  const ipv4 = `route add ${podCidr} via ${address}`;
  return ipv6 && cluster.ipv6 ? [ipv4, `route add ${ipv6.podCidr} via ${ipv6.nodeAddress}`] : [ipv4];
}

function batch(commands: readonly string[]): string {
  return commands.map((command) => `${command}\n`).join('');
}
