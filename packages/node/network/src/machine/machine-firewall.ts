/**
 * Keeps a managed machine working with the firewall that its administrator runs: the firewall accepts what the pods send, and it decides
 * about everything that comes from outside. A machine without a firewall gets none of this.
 */
import { existsSync, readFileSync } from 'node:fs';
import { firewallMarks } from '@flotilla/linux';
import { type KernelNetwork, type Link, type NodeRanges, probeNamespace } from './kernel-network.ts';
import type { LinkMaker } from './link-rules.ts';
import { runScript, runTool } from './run-tool.ts';
import { admissionRules, admissionTable } from './admission-rules.ts';
import { trustInFirewalld } from './firewalld.ts';

/** A chain as `nft --json` lists it. */
interface Chain {
  readonly family: string;
  readonly table: string;
  readonly type?: string;
  readonly hook?: string;
}

interface MachineFirewallOptions extends NodeRanges {
  readonly linkMaker: LinkMaker;
  /** Gives {@link admissionTable} this content. */
  writeTable(content: string): Promise<void>;
}

/** The methods throw OperatingError `NETWORK_SETUP_FAILED` or `NFT_FAILED`. */
export interface MachineFirewall {
  /** Looks for a firewall, and puts published ports behind it. It needs nothing from the API server. */
  guard(kernel: KernelNetwork, uplink: Link): Promise<void>;
  /** Lets the cluster's traffic pass. Call it after `guard`, once the probe namespace exists. @returns a line for each change */
  open(uplink: Link): Promise<readonly string[]>;
  /** Does only that part of `open` which concerns iptables. */
  openIptables(): Promise<readonly string[]>;
  /** True once a firewall has been found. */
  isGuarding(): boolean;
}

export function createMachineFirewall(options: MachineFirewallOptions): MachineFirewall {
  const [pods = ''] = options.clusterRanges;
  const [ownNetwork = ''] = options.ownRanges.join().split('/');
  // This stays true, because a firewall has no rules for a moment while it reloads.
  let isGuarding = false;
  let hasFirewalld = false;

  const writeRules = (uplink: Link, probeLinkIndex: number | undefined): Promise<void> =>
    options.writeTable(admissionRules({ ...options, uplink: uplink.ifname, probeLinkIndex }));
  const openIptables = (): Promise<readonly string[]> =>
    runScript(new URL('./iptables-rules.sh', import.meta.url), pods, probeNamespace, String(firewallMarks.admitted));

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
      return [...(await openIptables()), ...(hasFirewalld ? await trustInFirewalld(pods) : [])];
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
 * Returns the tables of other programs that filter the IPv4 packets for this machine, such as `inet firewalld`. The admission table
 * counts too: an earlier kubelet has written it, and this one must keep it.
 */
export function inputFilterTables(chains: readonly Chain[]): readonly string[] {
  return chains
    .filter(({ family, type, hook }) => ['ip', 'inet'].includes(family) && type === 'filter' && hook === 'input')
    .map(({ family, table }) => `${family} ${table}`)
    .filter((table) => table === admissionTable || !table.includes(' flotilla-'));
}

/** True if the machine filters with the iptables that predates nftables. The kernel announces no change of its rules. */
export function hasLegacyIptables(): boolean {
  const tableNames = '/proc/net/ip_tables_names';
  return existsSync(tableNames) && readFileSync(tableNames, 'utf8').includes('filter');
}
