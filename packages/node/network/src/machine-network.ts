/**
 * Reconciles the kubelet's part of the machine's network: its nftables tables, the WireGuard tunnel or one VXLAN
 * link, the routes with its protocol number, the pods' links, and sysctls. Each pass reads the kernel's state and changes only what differs, so
 * it also corrects what an earlier kubelet left behind. A change to something that an earlier pass had already set up
 * is logged as a repair.
 */
import { type Node, internalAddressOf } from '@flotilla/api';
import { type Logger, type TaskGroup, createLock, endAll, ipFamilyOf } from '@flotilla/base';
import { type TableKeeper, runNft, tableReplacement } from '@flotilla/linux';
import { type TunnelHost, type TunnelSettings, Tunnel } from './tunnel/tunnel.ts';
import { admissionTable } from './machine/admission-rules.ts';
import { createMachineFirewall } from './machine/machine-firewall.ts';
import { ensureProbeNamespace } from './machine/managed-network.ts';
import { planRoutes } from './machine/route-plan.ts';
import {
  type KernelNetwork,
  type Link,
  type NodeRanges,
  applyCorrections,
  describeCorrection,
  findUplink,
  probeNamespace,
  readKernelNetwork,
  tunnelRuleTable,
  vxlan,
} from './machine/kernel-network.ts';
import { type LinkMaker, arpRules, arpTable, linkRules, linkTable } from './machine/link-rules.ts';
import { nodeRules, nodeTable } from './machine/node-rules.ts';
import { createPodLinkKeeper } from './machine/pod-link-keeper.ts';
import type { PodLink } from './machine/pod-links.ts';
import { routeCorrections } from './machine/route-corrections.ts';
import { type Sysctl, correctSysctl, forwardingSysctl, podLinkSysctls } from './machine/sysctls.ts';

export interface MachineNetworkSettings extends NodeRanges {
  /**
   * How pod traffic reaches other nodes. `direct`: plain routes to nodes on the same subnet, and VXLAN to all other
   * nodes. `vxlan`: VXLAN to all nodes.
   */
  readonly mode: 'direct' | 'vxlan';
  readonly linkMaker: LinkMaker;
  /**
   * Whether the kubelet also maintains the network namespace that answers other nodes' health probes
   * (`managed-network.ts`) and the firewall integration (`machine-firewall.ts`).
   */
  readonly isManaged: boolean;
  /** Ports of the node's address that only nodes and pods may use. */
  readonly privatePorts: readonly number[];
  /** If set, WireGuard replaces the routes of `mode`, as soon as all nodes can use it. */
  readonly tunnel?: TunnelSettings | undefined;
}

interface MachineNetworkOptions extends MachineNetworkSettings {
  /** Returns the IPs of the node's pods that are running and not terminating. */
  runningAddresses(): ReadonlySet<string>;
  readonly tunnel?: (TunnelSettings & TunnelHost) | undefined;
  readonly keeper: TableKeeper;
  readonly logger: Logger;
}

/**
 * Reconciles the machine's network. Calls must not overlap. If something cannot be corrected, a method still attempts
 * everything else, and then rejects or throws.
 */
export interface MachineNetwork {
  /** Starts the tunnel's background tasks, if there is a tunnel. */
  start(group: TaskGroup): void;
  /** Reconciles only the parts that concern this node's own pods, which do not depend on the list of Nodes. */
  guardLinks(): Promise<void>;
  /** Reconciles the whole network, including the routes to the given Nodes. */
  connect(nodes: readonly Node[]): Promise<void>;
  /**
   * Returns true once the filter rules of the pods' links and the routes to the other nodes have been set up, even if
   * another step of the same reconciliation failed.
   */
  isConnected(): boolean;
  /**
   * Checks and corrects only the sysctls that the last reconciliation set. This is cheap, because it starts no program.
   */
  checkSysctls(): void;
  /**
   * Checks and corrects only the iptables rules. As long as no firewall has been detected, it checks the whole network
   * setup instead, so that a newly enabled firewall is noticed.
   */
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
  /** The desired sysctls, by interface index. Index 0 holds the machine-wide sysctls. */
  let sysctls: ReadonlyMap<number, readonly Sysctl[]> = new Map();
  /** The route plan that was last applied, as JSON. Undefined before the first one. */
  let plan: string | undefined;
  /**
   * The list of Nodes with which the firewall rules and the network namespace for health probes were last set up.
   * Undefined before the first setup.
   */
  let managedNodes: readonly Node[] | undefined;
  let areLinksGuarded = false;
  let isTunnelSettled = false;

  const logRepairs = (changes: readonly string[]): void => {
    if (changes.length === 0) return;
    logger.warn('repaired the pod network', { count: changes.length, changes: changes.slice(0, loggedMax).join('; ') });
  };
  const tunnel =
    options.tunnel &&
    new Tunnel({ ...options, ...options.tunnel, writeRules: keptTable(tunnelRuleTable, keeper), logRepairs });
  const podLinks = createPodLinkKeeper({ ...options, hasIpv6, logRepairs });
  const setSysctls = (next: typeof sysctls): void => {
    const known = sysctls;
    sysctls = next;
    const changed = [...next].flatMap(([index, wanted]) => {
      const corrected = wanted.filter(correctSysctl);
      return known.has(index) ? corrected : [];
    });
    logRepairs(changed.map(({ path, value }) => `sysctl net/${path}=${value}`));
  };
  const keepRoutes = async (nodes: readonly Node[], kernel: KernelNetwork, uplink: Link): Promise<void> => {
    const peers = nodes.flatMap((node) => internalAddressOf(node) ?? []);
    // Write the filter rules before creating the tunnel. Without them, any host could inject packets into it.
    await tables.nodes(nodeRules({ ...options, peers }));
    const subnets = uplink.addr_info.map(({ local, prefixlen }) => `${local}/${prefixlen}`);
    const phase = tunnel?.phase ?? 'sends VXLAN';
    const directSubnets = options.mode === 'direct' ? subnets : [];
    const routes = phase === 'sends VXLAN' ? planRoutes({ ...options, nodes, directSubnets }) : [];
    const corrections = routeCorrections(routes, { ...options, acceptsVxlan: phase === 'accepts VXLAN' }, kernel);
    const next = JSON.stringify([phase, routes]);
    await applyCorrections(corrections);
    if (next === plan) logRepairs(corrections.map(describeCorrection));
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
      async () => {
        await endAll([() => tables.links(linkRules(input)), () => tables.arp(arpRules(input))]);
        areLinksGuarded = true;
      },
      () => (isManaged ? firewall.guard(kernel, uplink) : undefined),
      () => (linkMaker === 'plugins' ? undefined : podLinks.reconcile(kernel)),
      () =>
        setSysctls(
          wantedSysctls(kernel, { uplink, podLinks: podLinks.list(), hasIpv6, isSwitching: tunnel !== undefined }),
        ),
      async () => {
        await tunnel?.reconcile(nodes);
        isTunnelSettled ||= nodes !== undefined;
      },
      () => nodes && keepRoutes(nodes, kernel, uplink),
      () => (nodes && isManaged ? keepManagedParts(nodes, uplink) : undefined),
    ]);
  };

  return {
    start: (group) => tunnel?.start(group),
    guardLinks: () => runPass(undefined),
    connect: runPass,
    isConnected: () =>
      areLinksGuarded && isTunnelSettled && plan !== undefined && (managedNodes !== undefined || !isManaged),
    checkSysctls: () => setSysctls(sysctls),
    async checkIptables() {
      if (managedNodes)
        await (firewall.isGuarding() ? firewall.openIptables().then(logRepairs) : runPass(managedNodes));
    },
  };
}

interface SysctlInput {
  readonly uplink: Link;
  readonly podLinks: readonly PodLink[];
  readonly hasIpv6: boolean;
  /** True if a VXLAN link is about to be replaced by WireGuard. */
  readonly isSwitching: boolean;
}

/** Returns the desired sysctls, by interface index. Index 0 holds the machine-wide sysctls. */
function wantedSysctls(
  { links }: KernelNetwork,
  { uplink, podLinks, hasIpv6, isSwitching }: SysctlInput,
): ReadonlyMap<number, readonly Sysctl[]> {
  const routers = links.filter((link) => link === uplink || [vxlan.name, probeNamespace].includes(link.ifname));
  return new Map([
    [0, [{ path: 'ipv4/ip_forward', value: 1 }, ...(hasIpv6 ? [ipv6Forwarding] : [])]],
    ...routers.map(
      ({ ifindex, ifname }) =>
        [
          ifindex,
          [forwardingSysctl(ifname), ...(isSwitching && ifname === vxlan.name ? [looseVxlanFilter] : [])],
        ] as const,
    ),
    ...podLinks.map(({ index, name }) => [index, podLinkSysctls(name, { hasIpv6 })] as const),
  ]);
}

/**
 * Sets loose reverse path filtering on the link to the network namespace `flotilla-probe`. That namespace routes
 * packets from external clients back to the machine, so they arrive on this link with external source addresses.
 */
const looseProbeFilter: Sysctl = { path: `ipv4/conf/${probeNamespace}/rp_filter`, value: 2 };
/** During the switch to WireGuard, a packet may come through VXLAN although its reply takes the tunnel. */
const looseVxlanFilter: Sysctl = { path: `ipv4/conf/${vxlan.name}/rp_filter`, value: 2 };
const ipv6Forwarding: Sysctl = { path: 'ipv6/conf/all/forwarding', value: 1 };
/** The maximum number of changes listed in one log line. */
const loggedMax = 20;

/**
 * Returns a function that writes the given content to an nftables table, unless the table already has that content.
 * Between calls, `keeper` restores the table if another program changes it.
 */
function keptTable(table: string, keeper: TableKeeper): (content: string) => Promise<void> {
  let wanted = '';
  let written: string | undefined;
  const withLock = createLock();
  const replace = async (): Promise<void> => {
    const content = wanted;
    written = undefined;
    await runNft(tableReplacement(table, content));
    written = content;
  };
  const rewrite = (): Promise<void> => withLock(() => kept.write(replace));
  const kept = keeper.add(table, { rewrite });
  return async (content) => {
    wanted = content;
    if (content !== written) await rewrite();
  };
}
