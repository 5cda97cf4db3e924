/**
 * Applies a `TunnelSetup` to the kernel, and keeps it on disk, so that the tunnel returns after a boot without the API
 * server. The functions throw OperatingError `NETWORK_SETUP_FAILED` or `NFT_FAILED` if a program fails.
 */
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { type Clock, endAll, isRecord, removeIfEmpty, removeOwnTree } from '@flotilla/base';
import { replaceFile } from '@flotilla/base/atomic-file';
import { readJson, runNft, tableRemoval, tableReplacement } from '@flotilla/linux';
import {
  type Link,
  applyCorrections,
  describeCorrection,
  findUplink,
  queryNetwork,
  tunnelRuleTable,
  wireguard,
} from '../machine/kernel-network.ts';
import { runTool } from '../machine/run-tool.ts';
import { correctSysctl, forwardingSysctl } from '../machine/sysctls.ts';
import { type TunnelKeys, openTunnelKeys } from './tunnel-keys.ts';
import type { Peer } from './tunnel-plan.ts';
import {
  type TunnelRoute,
  type TunnelRouting,
  type TunnelSetup,
  routingCorrections,
  rulePriorities,
  tunnelLinkCorrections,
  tunnelTable,
} from './tunnel-routes.ts';
import { tunnelRules } from './tunnel-rules.ts';
import { hasExpired, openDevice, peerCorrections } from './wireguard.ts';

/** Returns the directory of the tunnel's key and setup, given the kubelet's `--root-dir`. */
export const tunnelDirectoryIn = (rootDirectory: string): string => join(rootDirectory, 'tunnel');

const setupFile = (directory: string): string => join(directory, 'setup.json');

export function readSetup(directory: string): TunnelSetup | undefined {
  return readJson(setupFile(directory), (value): value is TunnelSetup => isRecord(value) && 'phase' in value);
}

export function saveSetup(directory: string, setup: TunnelSetup): void {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  replaceFile(setupFile(directory), JSON.stringify(setup), { mode: 0o600, flush: true });
}

async function readRouting(): Promise<TunnelRouting & { readonly links: readonly Link[] }> {
  const [routes, rules, links] = await queryNetwork<
    [Omit<TunnelRoute, 'table'> & { table?: string }, { priority: number; protocol?: string }, Link]
  >([`route show table all proto ${tunnelTable}`, 'rule show', 'address show']);
  return {
    links,
    // The administrator may have given the table's number a name.
    routes: routes.map((route) => ({ ...route, table: (route.table ?? 'main') === 'main' ? 'main' : tunnelTable })),
    priorities: rules
      .filter(({ priority }) => priority >= rulePriorities.first && priority <= rulePriorities.last)
      .flatMap(({ priority, protocol }) => (protocol === 'kernel' ? priority : [])),
  };
}

export interface SetupOptions {
  readonly keys: TunnelKeys;
  /** The peers that this process has configured last. */
  readonly earlier: readonly Peer[];
  /** Replaces the content of the tunnel's nftables table. */
  writeRules(content: string): Promise<unknown>;
  readonly clock: Clock;
}

/**
 * Corrects the device, the nftables table and the routing. If the device fails, the routes to nowhere are still set.
 * @returns a description of each change made
 */
export async function applySetup(setup: TunnelSetup, options: SetupOptions): Promise<readonly string[]> {
  const { keys, earlier, clock } = options;
  const findLink = (links: readonly Link[]) => links.find(({ ifname }) => ifname === wireguard.name);
  let kernel = await readRouting();
  const uplink = findUplink(kernel, setup.nodeAddress);
  const changes: string[] = [];
  const correctDevice = async (): Promise<void> => {
    const device = await openDevice(findLink(kernel.links));
    const key = await keys.current();
    const settings = [
      ...(device.publicKey === key.publicKey ? [] : ['private-key', '/dev/stdin']),
      ...(device.port === wireguard.port ? [] : ['listen-port', String(wireguard.port)]),
      ...peerCorrections({ wanted: setup.peers, earlier, present: device.peers, nowMs: clock.wallMs() }),
    ];
    // The device is new, and `wireguard-go` has changed the link.
    if (device.port !== wireguard.port) kernel = await readRouting();
    if (settings.length === 0) return;
    // The key comes through a pipe, because Ubuntu's AppArmor profile lets `wg` open files only in /etc/wireguard.
    await runTool(['sh', '-c', 'cat -- "$0" 2>&- | wg "$@"', key.file, 'set', wireguard.name, ...settings]);
    if (!device.peers.some((peer) => hasExpired(peer, clock.wallMs()))) changes.push(`wg set ${wireguard.name}`);
  };
  const correctRouting = async (): Promise<void> => {
    const link = findLink(kernel.links);
    const corrections = [
      ...(link ? tunnelLinkCorrections(setup, link, uplink) : []),
      ...routingCorrections(setup, { ...kernel, hasLink: link !== undefined }),
    ];
    // A packet may come through the tunnel although its reply leaves outside, and the other way round.
    correctSysctl({ path: `ipv4/conf/${wireguard.name}/rp_filter`, value: 2 });
    correctSysctl({ path: `ipv4/conf/${uplink.ifname}/src_valid_mark`, value: 1 });
    correctSysctl(forwardingSysctl(wireguard.name));
    await applyCorrections(corrections);
    changes.push(...corrections.map(describeCorrection));
  };
  await endAll([
    correctDevice,
    async () => void (await options.writeRules(tunnelRules(setup, uplink.ifname))),
    correctRouting,
  ]);
  return changes;
}

/** Sets up the tunnel as it last was, if this machine has had one. Call it before any other component starts. */
export async function restoreTunnel(directory: string, nodeAddress: string, clock: Clock): Promise<void> {
  const setup = readSetup(directory);
  if (!setup) return;
  const writeRules = (content: string) => runNft(tableReplacement(tunnelRuleTable, content));
  await applySetup({ ...setup, nodeAddress }, { keys: openTunnelKeys(directory), earlier: [], writeRules, clock });
}

/** Removes the tunnel from the kernel, and its key and setup from the disk. Idempotent. */
export async function removeTunnel(directory: string, uplink: string): Promise<void> {
  const { links, priorities, routes } = await readRouting();
  const commands = [
    ...priorities.toReversed().map((priority) => `rule delete priority ${priority} protocol kernel`),
    ...(routes.length > 0 ? [`route flush table all proto ${tunnelTable}`] : []),
    ...(links.some(({ ifname }) => ifname === wireguard.name) ? [`link delete ${wireguard.name}`] : []),
  ];
  if (commands.length > 0) {
    await runNft(tableRemoval(tunnelRuleTable));
    await applyCorrections(commands.map((command) => ({ tool: 'ip', command })));
    correctSysctl({ path: `ipv4/conf/${uplink}/src_valid_mark`, value: 0 });
    // `wireguard-go` leaves the directory of its socket behind.
    rmSync(`/run/wireguard/${wireguard.name}.sock`, { force: true });
    removeIfEmpty('/run/wireguard');
  }
  await removeOwnTree(directory);
}
