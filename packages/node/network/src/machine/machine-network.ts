/**
 * The kubelet's part of the machine's network: its nftables tables, one VXLAN link, the routes with its protocol number, the pods'
 * links, and sysctls. Each pass reads the kernel's state and changes only what differs, so it also corrects what an earlier kubelet left.
 * A difference in something that an earlier pass had set up is logged as a repair.
 */
import { type Node, internalAddressOf } from '@flotilla/api';
import { type Logger, endAll, ipFamilyOf } from '@flotilla/base';
import { type TableKeeper, runNft, tableReplacement } from '@flotilla/linux';
import { admissionTable } from './admission-rules.ts';
import { createMachineFirewall } from './machine-firewall.ts';
import { ensureProbeNamespace } from './managed-network.ts';
import { planRoutes } from './route-plan.ts';
import {
  type Correction,
  type KernelNetwork,
  type Link,
  type NodeRanges,
  applyCorrections,
  findUplink,
  probeNamespace,
  readKernelNetwork,
  tunnel,
} from './kernel-network.ts';
import { type LinkMaker, arpRules, arpTable, linkRules, linkTable } from './link-rules.ts';
import { nodeRules, nodeTable } from './node-rules.ts';
import { type PodLink, findLostLinks, findPodLinks, podLinkCorrections, reconnectPod } from './pod-links.ts';
import { routeCorrections } from './route-corrections.ts';
import { type Sysctl, correctSysctl, forwardingSysctl, podLinkSysctls } from './sysctls.ts';

export interface MachineNetworkSettings extends NodeRanges {
  /** `direct`: plain routes to nodes on the same subnet, VXLAN to the others. `vxlan`: VXLAN to all. */
  readonly mode: 'direct' | 'vxlan';
  readonly linkMaker: LinkMaker;
  /** Whether the kubelet also keeps the parts of `managed-network.ts` and `machine-firewall.ts`. */
  readonly isManaged: boolean;
  /** Ports of the node's address that only nodes and pods may use. */
  readonly privatePorts: readonly number[];
}

interface MachineNetworkOptions extends MachineNetworkSettings {
  /** The addresses of the node's pods that are running and not terminating. */
  runningAddresses(): ReadonlySet<string>;
  readonly keeper: TableKeeper;
  readonly logger: Logger;
}

/** Calls must not overlap. Each rejects or throws if something could not be corrected, after it has tried all the rest. */
export interface MachineNetwork {
  /** Runs a pass over what concerns only this node's pods. */
  guardLinks(): Promise<void>;
  /** Runs a pass over everything. */
  connect(nodes: readonly Node[]): Promise<void>;
  /** True once the routes to the other nodes have been set up, even if a pass failed at something else. */
  isConnected(): boolean;
  /** Compares only the sysctls of the last pass. It starts no program. */
  checkSysctls(): void;
  /** Compares only the rules in iptables. A firewall that appears there for the first time gets a whole pass. */
  checkIptables(): Promise<void>;
}

export function createMachineNetwork(options: MachineNetworkOptions): MachineNetwork {
  const { nodeAddress, ownRanges, linkMaker, isManaged, keeper, logger } = options;
  const hasIpv6 = ownRanges.some((range) => ipFamilyOf(range) === 'IPv6');
  const tables = {
    links: keptTable(linkTable, keeper),
    arp: keptTable(arpTable, keeper),
    nodes: keptTable(nodeTable, keeper),
  };
  const firewall = createMachineFirewall({ ...options, writeTable: keptTable(admissionTable, keeper) });
  let podLinks: readonly PodLink[] = [];
  /** The links of running pods that could not be created again yet. */
  let lostLinks: readonly PodLink[] = [];
  /** The sysctls by the index of their link; 0 for those of the whole machine. */
  let sysctls: ReadonlyMap<number, readonly Sysctl[]> = new Map();
  /** The routes that were last set, as JSON. Undefined until then. */
  let plan: string | undefined;
  /** The nodes of the last pass that has set up the managed parts. */
  let managedNodes: readonly Node[] | undefined;

  const logRepairs = (changes: readonly string[]): void => {
    if (changes.length === 0) return;
    logger.warn('repaired the pod network', { count: changes.length, changes: changes.slice(0, loggedMax).join('; ') });
  };
  const correct = async (corrections: readonly Correction[], repairs: readonly Correction[]): Promise<void> => {
    await applyCorrections(corrections);
    logRepairs(repairs.map(({ tool, command }) => `${tool} ${command}`));
  };
  const setSysctls = (next: typeof sysctls): void => {
    const known = sysctls;
    sysctls = next;
    const changed = [...next].flatMap(([index, wanted]) => {
      const corrected = wanted.filter(correctSysctl);
      return known.has(index) ? corrected : [];
    });
    logRepairs(changed.map(({ path, value }) => `sysctl net/${path}=${value}`));
  };
  const keepPodLinks = async (kernel: KernelNetwork): Promise<void> => {
    if (linkMaker === 'plugins') return;
    const known = new Set(podLinks.map(({ index }) => index));
    lostLinks = findLostLinks([...podLinks, ...lostLinks], options.runningAddresses(), kernel);
    podLinks = findPodLinks(podLinks, options, kernel);
    const corrections = (links: readonly PodLink[]) => links.flatMap((link) => podLinkCorrections(link, kernel));
    await endAll([
      () => correct(corrections(podLinks), corrections(podLinks.filter(({ index }) => known.has(index)))),
      ...lostLinks.map((link) => async () => {
        await reconnectPod(link, nodeAddress);
        for (const sysctl of podLinkSysctls(link.name, { hasIpv6 })) correctSysctl(sysctl);
        logRepairs([`link ${link.name}`]);
      }),
    ]);
  };
  const keepRoutes = async (nodes: readonly Node[], kernel: KernelNetwork, uplink: Link): Promise<void> => {
    const peers = nodes.flatMap((node) => internalAddressOf(node) ?? []);
    // Without these rules, anybody could send into the tunnel.
    await tables.nodes(nodeRules({ ...options, peers }));
    const subnets = uplink.addr_info.map(({ local, prefixlen }) => `${local}/${prefixlen}`);
    const routes = planRoutes({ ...options, nodes, directSubnets: options.mode === 'direct' ? subnets : [] });
    const corrections = routeCorrections(routes, options, kernel);
    const next = JSON.stringify(routes);
    await correct(corrections, next === plan ? corrections : []);
    plan = next;
  };
  const keepManagedParts = async (nodes: readonly Node[], uplink: Link): Promise<void> => {
    const changes = await ensureProbeNamespace(options);
    if (firewall.isGuarding()) correctSysctl(looseProbeFilter);
    const openings = await firewall.open(uplink);
    if (managedNodes) logRepairs([...changes, ...openings]);
    managedNodes = nodes;
  };
  const runPass = async (nodes: readonly Node[] | undefined): Promise<void> => {
    const kernel = await readKernelNetwork(ownRanges);
    const uplink = findUplink(kernel, nodeAddress);
    const input = { ...options, uplink: uplink.ifname };
    await endAll([
      () => tables.links(linkRules(input)),
      () => tables.arp(arpRules(input)),
      () => (isManaged ? firewall.guard(kernel, uplink) : undefined),
      () => keepPodLinks(kernel),
      () => setSysctls(wantedSysctls(kernel, { uplink, podLinks, hasIpv6 })),
      () => nodes && keepRoutes(nodes, kernel, uplink),
      () => (nodes && isManaged ? keepManagedParts(nodes, uplink) : undefined),
    ]);
  };

  return {
    guardLinks: () => runPass(undefined),
    connect: runPass,
    isConnected: () => plan !== undefined && (managedNodes !== undefined || !isManaged),
    checkSysctls: () => setSysctls(sysctls),
    async checkIptables() {
      if (managedNodes)
        await (firewall.isGuarding() ? firewall.openIptables().then(logRepairs) : runPass(managedNodes));
    },
  };
}

/** Returns the sysctls by the index of their link; 0 for those of the whole machine. */
function wantedSysctls(
  { links }: KernelNetwork,
  { uplink, podLinks, hasIpv6 }: { uplink: Link; podLinks: readonly PodLink[]; hasIpv6: boolean },
): ReadonlyMap<number, readonly Sysctl[]> {
  const routers = links.filter((link) => link === uplink || [tunnel.name, probeNamespace].includes(link.ifname));
  return new Map([
    [0, [{ path: 'ipv4/ip_forward', value: 1 }, ...(hasIpv6 ? [ipv6Forwarding] : [])]],
    ...routers.map(({ ifindex, ifname }) => [ifindex, [forwardingSysctl(ifname)]] as const),
    ...podLinks.map(({ index, name }) => [index, podLinkSysctls(name, { hasIpv6 })] as const),
  ]);
}

/** The packets that the probe namespace returns have the source addresses of clients. */
const looseProbeFilter: Sysctl = { path: `ipv4/conf/${probeNamespace}/rp_filter`, value: 2 };
const ipv6Forwarding: Sysctl = { path: 'ipv6/conf/all/forwarding', value: 1 };
/** The most changes that one line of the log names. */
const loggedMax = 20;

/** Returns a function that gives the table this content, unless it has it already. The keeper repairs the table in between. */
function keptTable(table: string, keeper: TableKeeper): (content: string) => Promise<void> {
  let wanted = '';
  let written: string | undefined;
  let queue: Promise<unknown> = Promise.resolve();
  const replace = async (): Promise<void> => {
    const content = wanted;
    written = undefined;
    await runNft(tableReplacement(table, content));
    written = content;
  };
  const rewrite = (): Promise<void> => {
    const writing = queue.then(() => kept.write(replace));
    queue = Promise.allSettled([writing]);
    return writing;
  };
  const kept = keeper.add(table, { rewrite });
  return async (content) => {
    wanted = content;
    if (content !== written) await rewrite();
  };
}
