/**
 * The parts of the pod network that only a machine of `init` or `join` has, besides its routes: the probe namespace, an opening in the
 * host's firewall, and containerd's CNI configuration.
 */
import { existsSync, mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { probeAddressIn } from '@flotilla/api';
import { readScript } from '@flotilla/base/child-process';
import { runNft, writeJson } from '@flotilla/linux';
import { ownCniFile } from './cni.ts';
import {
  type NodeRanges,
  findUplink,
  readKernelNetwork,
  routeProtocol,
  tunnel,
  tunnelOverheadBytes,
} from './kernel-network.ts';
import { arpTable, linkTable } from './link-rules.ts';
import { nodeTable } from './node-rules.ts';
import { runTool } from './run-tool.ts';

/** The name of the network namespace at the node's probe address, and of its link. */
export const probeNamespace = 'flotilla-probe';

/** A shell script that removes the kubelet's routes, its tunnel and its tables. */
export const routesRemoval = `ip -4 route flush proto ${routeProtocol}
ip -6 route flush proto ${routeProtocol}
ip link delete ${tunnel.name}
${[nodeTable, linkTable, arpTable].map((table) => `nft delete table ${table}`).join('\n')}`;

/** Returns the lines that the script has printed. */
async function runScript(url: URL, ...args: readonly string[]): Promise<readonly string[]> {
  const output = await runTool(['sh', '-c', readScript(url), 'sh', ...args]);
  return output.split('\n').filter((line) => line !== '');
}

/** Returns the script that creates a probe namespace. Its arguments: the namespace, its address, the node's address, and the link. */
export function probeNamespaceScript(): string {
  return readScript(new URL('./probe-namespace.sh', import.meta.url));
}

/**
 * Returns the tables that the kubelet and the proxy of a machine should have, and that the kernel lacks.
 * @param hasPolicies whether the cluster has a NetworkPolicy
 * @throws OperatingError `NFT_FAILED`
 */
export async function findMissingTables({
  hasPolicies,
}: {
  readonly hasPolicies: boolean;
}): Promise<readonly string[]> {
  const listed = new Set((await runNft('list tables')).split('\n'));
  const expected = [
    linkTable,
    arpTable,
    nodeTable,
    'ip flotilla-services',
    ...(hasPolicies ? ['ip flotilla-policies'] : []),
  ];
  return expected.filter((table) => !listed.has(`table ${table}`));
}

/**
 * Creates or repairs the probe namespace.
 * @returns a line for each change
 * @throws OperatingError `NETWORK_SETUP_FAILED`, as all functions here do
 */
export function ensureProbeNamespace({ nodeAddress, ownRanges }: NodeRanges): Promise<readonly string[]> {
  const address = probeAddressIn(ownRanges) ?? '';
  return runScript(
    new URL('./probe-namespace.sh', import.meta.url),
    probeNamespace,
    address,
    nodeAddress,
    probeNamespace,
  );
}

/** Inserts the rules that iptables needs in order to forward the pods' traffic. @returns a line for each change */
export function ensureForwardRules({ clusterRanges }: NodeRanges): Promise<readonly string[]> {
  return runScript(new URL('./forward-rules.sh', import.meta.url), clusterRanges[0] ?? '');
}

/** True if the machine filters with the iptables that predates nftables. The kernel announces no change of its rules. */
export function hasLegacyIptables(): boolean {
  const tableNames = '/proc/net/ip_tables_names';
  return existsSync(tableNames) && readFileSync(tableNames, 'utf8').includes('filter');
}

/** Gives containerd's pods routed veth pairs, like the sandbox's. The leases are in /run, because no pod outlives a boot. */
export async function writeCniConfig(directory: string, { nodeAddress, ownRanges }: NodeRanges): Promise<void> {
  const { mtu } = findUplink(await readKernelNetwork(ownRanges), nodeAddress);
  const ipam = {
    type: 'host-local',
    dataDir: '/run/flotilla/cni',
    ranges: ownRanges.map((subnet) => [{ subnet }]),
    routes: [{ dst: '0.0.0.0/0' }],
  };
  const plugins = [{ type: 'ptp', mtu: mtu - tunnelOverheadBytes, ipam }];
  mkdirSync(directory, { recursive: true });
  writeJson(join(directory, ownCniFile), { cniVersion: '0.4.0', name: 'flotilla', plugins });
}

/** Removes the routes, links, nftables tables and CNI configuration of a machine whose pods have ended. Idempotent. */
export async function removeMachineNetwork(cniDirectory: string): Promise<void> {
  rmSync(join(cniDirectory, ownCniFile), { force: true });
  await runTool(['sh', '-c', `${routesRemoval}\ntrue`]);
  await runScript(new URL('./remove-network.sh', import.meta.url));
}
