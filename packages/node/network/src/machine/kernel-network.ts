/** Reads the links, routes and neighbor entries of the machine, and changes them. */
import { OperatingError, endAll } from '@flotilla/base';
import { runTool } from './run-tool.ts';

/** The route protocol number that identifies the kubelet's routes to other nodes. */
export const routeProtocol = '244';
export const vxlan = { name: 'flotilla-vxlan', port: 4789, id: 244 } as const;
/**
 * The link of the WireGuard tunnel. Its name and port are not the usual ones, which an administrator's own tunnel may
 * have. The overhead is that of WireGuard over IPv6.
 */
export const wireguard = { name: 'flotilla-wg', port: 10_244, overheadBytes: 80 } as const;
export const tunnelRuleTable = 'ip flotilla-tunnel';
/**
 * The name of the network namespace that holds the node's probe address (which other nodes use for health checks), and
 * of the link to that namespace.
 */
export const probeNamespace = 'flotilla-probe';
/** The bytes that VXLAN encapsulation adds to a packet: the IPv4, UDP, VXLAN and Ethernet headers. */
export const vxlanOverheadBytes = 50;

export interface NodeRanges {
  /** The node's IPv4 address. */
  readonly nodeAddress: string;
  /** `ownRanges` are this node's pod CIDRs, and `clusterRanges` are the cluster CIDRs. */
  readonly ownRanges: readonly string[];
  readonly clusterRanges: readonly string[];
}

/** A link as `ip -json -details` lists it. */
export interface Link {
  readonly ifindex: number;
  readonly ifname: string;
  readonly flags: readonly string[];
  readonly mtu: number;
  /** The MAC address. */
  readonly address?: string;
  /** Identifies the network namespace of a veth's other end. */
  readonly link_netnsid?: number;
  readonly linkinfo?: { readonly info_kind?: string; readonly info_data?: Readonly<Record<string, unknown>> };
  readonly addr_info: readonly { readonly local: string; readonly prefixlen: number; readonly scope: string }[];
}

export interface KernelRoute {
  /** The route's destination: a CIDR, or a single address without a prefix length. */
  readonly dst: string;
  readonly gateway?: string;
  readonly dev?: string;
  readonly prefsrc?: string;
  readonly scope?: string;
}

export interface KernelNetwork {
  readonly links: readonly Link[];
  /** The routes of the main table that have {@link routeProtocol}. */
  readonly nodeRoutes: readonly KernelRoute[];
  /** The routes of the main table whose destination is within this node's pod CIDRs. */
  readonly podRoutes: readonly KernelRoute[];
  /** The tunnel's permanent neighbor entries. */
  readonly neighbors: readonly { readonly dst: string; readonly lladdr?: string }[];
  /** The tunnel's forwarding database. */
  readonly fdb: readonly { readonly mac: string; readonly dst?: string }[];
}

/** A command that corrects one difference between the kernel's network state and the desired state. */
export interface Correction {
  readonly tool: 'ip' | 'bridge';
  /** The command, as one line of input for `ip -batch` or `bridge -batch`. */
  readonly command: string;
}

/**
 * Reads the machine's network interfaces and routes, and the VXLAN tunnel's neighbor and forwarding database (FDB)
 * entries.
 * @throws OperatingError `NETWORK_SETUP_FAILED` if a command fails, like all functions in this file
 */
export async function readKernelNetwork(ownRanges: readonly string[]): Promise<KernelNetwork> {
  // Links are queried last. If a pod's link is deleted between the queries, it is then missing from the result, instead
  // of looking like a link that has lost its route.
  const queries = [
    `route show table all proto ${routeProtocol}`,
    ...ownRanges.map((range) => `route show table all root ${range}`),
    'neighbour show nud permanent',
    'address show',
  ];
  const answers = await queryNetwork<unknown[]>(queries);
  const links = answers.pop() as readonly Link[];
  const neighbors = answers.pop() as readonly { readonly dst: string; readonly dev: string }[];
  const [nodeRoutes = [], ...podRoutes] = (answers as (KernelRoute & { readonly table?: string })[][]).map((routes) =>
    routes.filter(({ table = 'main' }) => table === 'main'),
  );
  const hasTunnel = links.some(({ ifname }) => ifname === vxlan.name);
  return {
    links,
    nodeRoutes,
    podRoutes: podRoutes.flat(),
    neighbors: neighbors.filter(({ dev }) => dev === vxlan.name),
    fdb: hasTunnel ? parseList(await runTool(['bridge', '-json', 'fdb', 'show', 'dev', vxlan.name])) : [],
  };
}

/** Runs several queries in one `ip` process, and returns the entries that each has listed. */
export async function queryNetwork<Entries extends unknown[]>(
  queries: readonly string[],
): Promise<{ [Query in keyof Entries]: readonly Entries[Query][] }> {
  const output = await runTool(['ip', '-json', '-details', '-batch', '-'], { input: `${queries.join('\n')}\n` });
  return output.trim().split('\n').map(parseList) as { [Query in keyof Entries]: readonly Entries[Query][] };
}

function parseList<Entry>(json: string | undefined): readonly Entry[] {
  return JSON.parse(json?.trim() || '[]') as readonly Entry[];
}

/** Returns the link that has the node's address. */
export function findUplink({ links }: Pick<KernelNetwork, 'links'>, nodeAddress: string): Link {
  const uplink = links.find((link) => link.addr_info.some(({ local }) => local === nodeAddress));
  if (uplink) return uplink;
  throw new OperatingError('NETWORK_SETUP_FAILED', `no link of this machine has the address ${nodeAddress}`);
}

/** Returns a correction as a shell command, for the log. */
export function describeCorrection({ tool, command }: Correction): string {
  return `${tool} ${command}`;
}

/** Runs the corrections in order. A command that fails does not prevent the remaining ones from running. */
export async function applyCorrections(corrections: readonly Correction[]): Promise<void> {
  const [first] = corrections;
  if (!first) return;
  const end = corrections.findIndex(({ tool }) => tool !== first.tool);
  const batch = end === -1 ? corrections : corrections.slice(0, end);
  const input = batch.map(({ command }) => `${command}\n`).join('');
  await endAll([
    async () => void (await runTool([first.tool, '-force', '-batch', '-'], { input })),
    () => applyCorrections(corrections.slice(batch.length)),
  ]);
}
