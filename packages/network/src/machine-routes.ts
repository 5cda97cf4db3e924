/**
 * Programs pod routes into the host network. The kubelet owns the routes with its protocol number, one VXLAN link and
 * one nftables table. Each pass reads the kernel's state, so it also repairs what an earlier kubelet or an
 * administrator left.
 */
import { OperatingError, ipAddressIn, ipFamilyOf } from '@flotilla/base';
import { type PodRoute, tunnelMacOf } from './route-plan.ts';
import { runTool } from './run-tool.ts';

const protocol = '244';
const tunnel = 'flotilla-vxlan';
const table = 'inet flotilla-pods';
/** The headers of IPv4, UDP, VXLAN and Ethernet. */
const tunnelOverheadBytes = 50;

/** A shell script that removes all three. */
export const routesRemoval = `ip -4 route flush proto ${protocol}
ip -6 route flush proto ${protocol}
ip link delete ${tunnel}
nft delete table ${table}`;

export interface NodeRanges {
  /** IPv4. */
  readonly nodeAddress: string;
  /** This node's pod CIDRs, and the cluster CIDRs. */
  readonly ownRanges: readonly string[];
  readonly clusterRanges: readonly string[];
}

export interface MachineLinks {
  /** `subnets` and `mtu` are those of the link that has the node's address. */
  readonly subnets: readonly string[];
  readonly mtu: number;
  /** Undefined while there is no tunnel. */
  readonly tunnelMac: string | undefined;
}

interface ListedLink {
  readonly ifname: string;
  readonly address?: string;
  readonly mtu: number;
  readonly addr_info: readonly { readonly local: string; readonly prefixlen: number }[];
}

/** @throws OperatingError `NETWORK_SETUP_FAILED`, as all functions here do */
export async function readLinks(nodeAddress: string): Promise<MachineLinks> {
  const links = await list<ListedLink>('ip -json address');
  const own = links.find((link) => link.addr_info.some(({ local }) => local === nodeAddress));
  if (!own) throw new OperatingError('NETWORK_SETUP_FAILED', `no link of this machine has the address ${nodeAddress}`);
  return {
    subnets: own.addr_info.map(({ local, prefixlen }) => `${local}/${prefixlen}`),
    mtu: own.mtu,
    tunnelMac: links.find(({ ifname }) => ifname === tunnel)?.address,
  };
}

/**
 * Masquerades egress traffic with the host's address. Non-pod traffic into the tunnel gets the tunnel's address, so
 * that replies return through the tunnel.
 */
export async function setMasquerading({ ownRanges, clusterRanges }: NodeRanges): Promise<void> {
  const rules = ownRanges.flatMap((own) => {
    const ip = ipFamilyOf(own) === 'IPv4' ? 'ip' : 'ip6';
    const pods = `{ ${clusterRanges.filter((range) => ipFamilyOf(range) === ipFamilyOf(own)).join(', ')} }`;
    return [
      `${ip} saddr ${own} ${ip} daddr != ${pods} fib daddr type unicast masquerade`,
      `oifname "${tunnel}" ${ip} saddr != ${pods} masquerade`,
    ];
  });
  // All commands of one call form one transaction.
  const commands = [
    `add table ${table}`,
    `add chain ${table} leaving { type nat hook postrouting priority 110; }`,
    `flush chain ${table} leaving`,
    ...rules.map((rule) => `add rule ${table} leaving ${rule}`),
  ];
  await runTool(['nft', commands.join('; ')]);
}

export async function setRoutes(routes: readonly PodRoute[], node: NodeRanges, links: MachineLinks): Promise<void> {
  const ends = routes.flatMap(({ via, tunnelTo }) => (tunnelTo === undefined ? [] : [{ via, address: tunnelTo }]));
  if (ends.length > 0) {
    await openTunnel(node, links);
    await setTunnelEnds(ends);
  } else if (links.tunnelMac !== undefined) {
    // A tunnel accepts packets from any sender, so it exists only while a node needs it.
    await batch('ip', [`link delete ${tunnel}`]);
  }
  const wanted = new Set(routes.map(({ range }) => range));
  const present = await Promise.all(
    ['-4', '-6'].map((family) => list(`ip -json ${family} route show proto ${protocol}`)),
  );
  await batch('ip', [
    ...present
      .flat()
      .filter(({ dst }) => !wanted.has(dst))
      .map(({ dst }) => `route delete ${dst} proto ${protocol}`),
    ...routes.map(({ range, via, tunnelTo }) => {
      const link = tunnelTo === undefined ? '' : ` dev ${tunnel} onlink`;
      return `route replace ${range} proto ${protocol} via ${via}${link}`;
    }),
  ]);
}

function openTunnel({ nodeAddress, ownRanges }: NodeRanges, { mtu, tunnelMac }: MachineLinks): Promise<void> {
  const mac = tunnelMacOf(nodeAddress);
  const anew = [
    ...(tunnelMac === undefined ? [] : [`link delete ${tunnel}`]),
    `link add ${tunnel} address ${mac} type vxlan id 244 local ${nodeAddress} dstport 4789 nolearning`,
  ];
  return batch('ip', [
    ...(tunnelMac === mac ? [] : anew),
    `link set ${tunnel} up mtu ${mtu - tunnelOverheadBytes}`,
    ...ownRanges.map((range) => `address replace ${ipAddressIn(range, 0)} dev ${tunnel}`),
  ]);
}

/** A neighbor entry maps a route's next hop to a MAC address, and an FDB entry maps that to the node. */
async function setTunnelEnds(ends: readonly { readonly via: string; readonly address: string }[]): Promise<void> {
  const routers = new Set(ends.map(({ via }) => via));
  const addresses = new Set(ends.map(({ address }) => address));
  const neighbors = await list(`ip -json neighbour show dev ${tunnel} nud permanent`);
  await batch('ip', [
    ...neighbors.filter(({ dst }) => !routers.has(dst)).map(({ dst }) => `neighbour delete ${dst} dev ${tunnel}`),
    ...ends.map(({ via, address }) => `neighbour replace ${via} lladdr ${tunnelMacOf(address)} dev ${tunnel}`),
  ]);
  const entries = await list<{ readonly dst: string; readonly mac: string }>(`bridge -json fdb show dev ${tunnel}`);
  await batch('bridge', [
    ...entries.filter(({ dst }) => !addresses.has(dst)).map(({ mac }) => `fdb delete ${mac} dev ${tunnel}`),
    ...[...addresses].map((address) => `fdb replace ${tunnelMacOf(address)} dev ${tunnel} dst ${address}`),
  ]);
}

async function list<Entry = { readonly dst: string }>(command: string): Promise<readonly Entry[]> {
  return JSON.parse((await runTool(command.split(' '))) || '[]') as readonly Entry[];
}

/** A command that fails does not keep the others from running. */
async function batch(tool: 'ip' | 'bridge', commands: readonly string[]): Promise<void> {
  if (commands.length > 0) await runTool([tool, '-force', '-batch', '-'], { input: `${commands.join('\n')}\n` });
}
