/**
 * Programs pod routes into the host network. The kubelet owns the routes with its protocol number, one VXLAN link and
 * one nftables table. Each pass reads the kernel's state, so it also repairs what an earlier kubelet or an
 * administrator left.
 */
import { readFileSync } from 'node:fs';
import { OperatingError, ipAddressIn, ipFamilyOf } from '@flotilla/base';
import { type PodRoute, tunnelMacOf } from './route-plan.ts';
import { runTool } from './run-tool.ts';

const protocol = '244';
const tunnel = 'flotilla-vxlan';
const table = 'inet flotilla-pods';
/** The headers of IPv4, UDP, VXLAN and Ethernet. */
export const tunnelOverheadBytes = 50;
const [tunnelPort, tunnelId] = [4789, 244];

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

/** The IPv4 routes, and the nftables chains with their policies, as text that is good only for comparing. */
export async function networkOutline(): Promise<string> {
  return readFileSync('/proc/net/route', 'latin1') + (await runTool(['nft', '--handle', 'list', 'chains']));
}

export interface RuleInput extends NodeRanges {
  /** The IPv4 addresses of all nodes. */
  readonly peers: readonly string[];
  /** Ports of the node's address that only nodes and pods may use. */
  readonly privatePorts: readonly number[];
}

/**
 * Masquerades egress traffic with the host's address. Non-pod traffic into the tunnel gets the tunnel's address, so
 * that replies return through the tunnel. Only nodes may send into the tunnel: anybody else, a pod too, could forge
 * any pod's packets. TCP segments are clamped to the tunnel's MTU, because many clients never hear of a lower one.
 */
export async function setRules({
  nodeAddress,
  ownRanges,
  clusterRanges,
  peers,
  privatePorts,
}: RuleInput): Promise<void> {
  const masquerading = ownRanges.flatMap((own) => {
    const ip = ipFamilyOf(own) === 'IPv4' ? 'ip' : 'ip6';
    const pods = `{ ${clusterRanges.filter((range) => ipFamilyOf(range) === ipFamilyOf(own)).join(', ')} }`;
    return [
      `${ip} saddr ${own} ${ip} daddr != ${pods} fib daddr type unicast masquerade`,
      `oifname "${tunnel}" ${ip} saddr != ${pods} masquerade`,
    ];
  });
  const tunneled = `udp dport ${tunnelPort} @th,96,24 ${tunnelId}`;
  const podRanges = clusterRanges.filter((range) => ipFamilyOf(range) === 'IPv4');
  const strangers = ['ip saddr != @nodes', ...podRanges.map((range) => `ip saddr != ${range}`)].join(' ');
  // All commands of one call form one transaction.
  const input = `add table ${table}
delete table ${table}
table ${table} {
  set nodes { type ipv4_addr; elements = { ${[...new Set([nodeAddress, ...peers])].join(', ')} }; }
  chain leaving {
    type nat hook postrouting priority 110
    ${masquerading.join('\n')}
  }
  chain passing {
    type filter hook forward priority -10
    ${tunneled} ip daddr @nodes drop
    oifname "${tunnel}" tcp flags syn tcp option maxseg size set rt mtu
    iifname "${tunnel}" tcp flags syn tcp option maxseg size set rt mtu
  }
  chain ending {
    type filter hook input priority 0
    ${tunneled} ip saddr != @nodes drop
    ${tunneled} meta nfproto ipv6 drop
    ${privatePorts.map((port) => `meta l4proto { tcp, udp } th dport ${port} ct direction original ${strangers} drop`).join('\n')}
  }
}
`;
  await runTool(['nft', '-f', '-'], { input });
}

export async function setRoutes(routes: readonly PodRoute[], node: NodeRanges, links: MachineLinks): Promise<void> {
  const ends = routes.flatMap(({ via, tunnelTo }) => (tunnelTo === undefined ? [] : [{ via, address: tunnelTo }]));
  if (ends.length > 0) {
    await openTunnel(node, links);
    await setTunnelEnds(ends);
  } else if (links.tunnelMac !== undefined) {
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
    `link add ${tunnel} address ${mac} type vxlan id ${tunnelId} local ${nodeAddress} dstport ${tunnelPort} nolearning noudpcsum`,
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
