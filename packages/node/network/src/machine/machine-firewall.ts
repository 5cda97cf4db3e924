/**
 * Makes the pod network of a machine that Flotilla manages work with the administrator's firewall: the firewall accepts
 * what pods send to other pods, to Services and to Flotilla's ports, and still decides on all other traffic. On a machine without a firewall, none of this is
 * set up.
 */
import { existsSync, readFileSync } from 'node:fs';
import { firewallMarks } from '@flotilla/linux';
import { type KernelNetwork, type Link, type NodeRanges, probeNamespace, wireguard } from './kernel-network.ts';
import type { LinkMaker } from './link-rules.ts';
import { runScript, runTool } from './run-tool.ts';
import { admissionRules, admissionTable } from './admission-rules.ts';
import { shareZone, trustInFirewalld } from './firewalld.ts';

/**
 * The TCP ports of the machine that pods reach without a Service: the API server, the kubelet, and the metrics of the
 * proxy, the DNS server, the controller manager and the scheduler.
 */
export const portsForPods = [6443, 10_250, 10_249, 9153, 10_257, 10_259];

const dnsPort = 10_053;
/**
 * The ports of the DNS server and the ingress controller. They are accepted from the WireGuard tunnel, because only nodes
 * send through it, and the administrator may have opened them only for one link or subnet.
 */
const portsForNodes = [dnsPort, 10_080, 10_443];

/** A chain as `nft --json` lists it. */
interface Chain {
  readonly family: string;
  readonly table: string;
  readonly type?: string;
  readonly hook?: string;
}

interface MachineFirewallOptions extends NodeRanges {
  readonly linkMaker: LinkMaker;
  /** Present if the machine has a WireGuard tunnel. */
  readonly tunnel?: object | undefined;
  /** Replaces the content of {@link admissionTable}. */
  writeTable(content: string): Promise<void>;
}

/**
 * Integrates the pod network with the machine's firewall. The methods throw OperatingError `NETWORK_SETUP_FAILED` or
 * `NFT_FAILED`.
 */
export interface MachineFirewall {
  /**
   * Detects a firewall and, if there is one, makes connections to published ports subject to it. This needs nothing
   * from the API server.
   */
  guard(kernel: KernelNetwork, uplink: Link): Promise<void>;
  /**
   * Configures the firewall to allow the cluster's traffic. Call it after `guard`, once the network namespace
   * `flotilla-probe` exists.
   * @returns a description of each change made
   */
  open(uplink: Link): Promise<readonly string[]>;
  /** Like `open`, but updates only the iptables rules. */
  openIptables(): Promise<readonly string[]>;
  /** True once a firewall has been found. */
  isGuarding(): boolean;
}

export function createMachineFirewall(options: MachineFirewallOptions): MachineFirewall {
  const [pods = ''] = options.clusterRanges;
  const [ownNetwork = ''] = options.ownRanges.join().split('/');
  // Once a firewall has been found, this is never reset, because a firewall briefly has no rules while it reloads.
  let isGuarding = false;
  let hasFirewalld = false;

  const writeRules = (uplink: Link, probeLinkIndex: number | undefined): Promise<void> =>
    options.writeTable(admissionRules({ ...options, uplink: uplink.ifname, probeLinkIndex }));
  const openIptables = (): Promise<readonly string[]> =>
    runScript(
      new URL('./iptables-rules.sh', import.meta.url),
      pods,
      probeNamespace,
      String(firewallMarks.admitted),
      portsForPods.join(),
      ...(options.tunnel ? [wireguard.name, portsForNodes.join()] : []),
    );

  return {
    async guard({ links }, uplink) {
      const tables = inputFilterTables(await listChains());
      hasFirewalld = tables.includes('inet firewalld');
      isGuarding ||= tables.length > 0 || hasLegacyIptables();
      if (isGuarding) await writeRules(uplink, links.find(({ ifname }) => ifname === probeNamespace)?.ifindex);
    },
    async open(uplink) {
      if (isGuarding) {
        const [index] = await runScript(new URL('./return-path.sh', import.meta.url), probeNamespace, ownNetwork);
        await writeRules(uplink, Number(index));
      }
      return [
        ...(await openIptables()),
        ...(hasFirewalld ? await trustInFirewalld(pods, [...portsForPods, ...portsForNodes], [dnsPort]) : []),
        ...(hasFirewalld && options.tunnel ? await shareZone(wireguard.name, uplink.ifname) : []),
      ];
    },
    openIptables,
    isGuarding: () => isGuarding,
  };
}

/** True if another program filters the packets for this machine, which then needs {@link admissionTable}. */
export async function hasFirewall(): Promise<boolean> {
  return inputFilterTables(await listChains()).length > 0 || hasLegacyIptables();
}

async function listChains(): Promise<readonly Chain[]> {
  const listing = await runTool(['nft', '--json', 'list', 'chains']);
  return (JSON.parse(listing) as { nftables: readonly { chain?: Chain }[] }).nftables.flatMap(
    ({ chain }) => chain ?? [],
  );
}

/**
 * Returns the nftables tables of other programs that filter incoming IPv4 packets, such as `inet firewalld`. The result
 * also includes Flotilla's own `admissionTable`, which passes connections to published ports through the firewall. If
 * that table exists, an earlier kubelet found a firewall, and this kubelet must keep maintaining the table.
 */
export function inputFilterTables(chains: readonly Chain[]): readonly string[] {
  return chains
    .filter(({ family, type, hook }) => ['ip', 'inet'].includes(family) && type === 'filter' && hook === 'input')
    .map(({ family, table }) => `${family} ${table}`)
    .filter((table) => table === admissionTable || !table.includes(' flotilla-'));
}

/**
 * Returns true if the machine filters packets with legacy iptables, which predates nftables. The kernel sends no
 * notifications when legacy rules change.
 */
export function hasLegacyIptables(): boolean {
  const tableNames = '/proc/net/ip_tables_names';
  return existsSync(tableNames) && readFileSync(tableNames, 'utf8').includes('filter');
}
