/** Reads the links, routes and neighbor entries of the machine, and changes them. */
import { OperatingError, endAll } from '@flotilla/base';
import { runTool } from './run-tool.ts';

/** Marks the kubelet's routes to other nodes. */
export const routeProtocol = '244';
export const tunnel = { name: 'flotilla-vxlan', port: 4789, id: 244 } as const;
/** The name of the network namespace at the node's probe address, and of its link. */
export const probeNamespace = 'flotilla-probe';
/** The headers of IPv4, UDP, VXLAN and Ethernet. */
export const tunnelOverheadBytes = 50;

export interface NodeRanges {
  /** IPv4. */
  readonly nodeAddress: string;
  /** This node's pod CIDRs, and the cluster CIDRs. */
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
  readonly linkinfo?: { readonly info_data?: Readonly<Record<string, unknown>> };
  readonly addr_info: readonly { readonly local: string; readonly prefixlen: number; readonly scope: string }[];
}

export interface KernelRoute {
  /** A CIDR, or one address without a prefix length. */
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
  /** The routes of the main table into this node's pod CIDRs. */
  readonly podRoutes: readonly KernelRoute[];
  /** The tunnel's permanent neighbor entries. */
  readonly neighbors: readonly { readonly dst: string; readonly lladdr?: string }[];
  /** The tunnel's forwarding database. */
  readonly fdb: readonly { readonly mac: string; readonly dst?: string }[];
}

/** One difference between the kernel and what it should have. */
export interface Correction {
  readonly tool: 'ip' | 'bridge';
  /** A line of the tool's batch mode. */
  readonly command: string;
}

/** @throws OperatingError `NETWORK_SETUP_FAILED`, as all functions here do */
export async function readKernelNetwork(ownRanges: readonly string[]): Promise<KernelNetwork> {
  // Links come last. A pod's link that is deleted meanwhile is then absent, and does not look like one that lost its route.
  const queries = [
    `route show table all proto ${routeProtocol}`,
    ...ownRanges.map((range) => `route show table all root ${range}`),
    'neighbour show nud permanent',
    'address show',
  ];
  const output = await runTool(['ip', '-json', '-details', '-batch', '-'], { input: `${queries.join('\n')}\n` });
  const answers = output.trim().split('\n');
  const links = parseList<Link>(answers.pop());
  const neighbors = parseList<{ readonly dst: string; readonly dev: string }>(answers.pop());
  const [nodeRoutes = [], ...podRoutes] = answers.map((answer) =>
    parseList<KernelRoute & { readonly table?: string }>(answer).filter(({ table = 'main' }) => table === 'main'),
  );
  const hasTunnel = links.some(({ ifname }) => ifname === tunnel.name);
  return {
    links,
    nodeRoutes,
    podRoutes: podRoutes.flat(),
    neighbors: neighbors.filter(({ dev }) => dev === tunnel.name),
    fdb: hasTunnel ? parseList(await runTool(['bridge', '-json', 'fdb', 'show', 'dev', tunnel.name])) : [],
  };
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

/** Runs the commands in their order. One that fails does not keep the others from running. */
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
