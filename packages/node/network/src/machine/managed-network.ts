/**
 * Sets up and removes the parts of the pod network that exist only on a machine set up by `flotilla init` or
 * `flotilla join`: the probe namespace (a network namespace that answers other nodes' health probes) and containerd's
 * CNI configuration. The firewall integration of such a machine is in `machine-firewall.ts`.
 */
import { existsSync, mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { probeAddressIn } from '@flotilla/api';
import { removeOwnTree } from '@flotilla/base';
import { readScript } from '@flotilla/base/child-process';
import { runNft, writeJson } from '@flotilla/linux';
import { admissionTable } from './admission-rules.ts';
import { ownCniFile } from './cni.ts';
import { distrustInFirewalld } from './firewalld.ts';
import {
  type NodeRanges,
  findUplink,
  probeNamespace,
  readKernelNetwork,
  routeProtocol,
  tunnelRuleTable,
  vxlan,
  vxlanOverheadBytes,
  wireguard,
} from './kernel-network.ts';
import { arpTable, linkTable } from './link-rules.ts';
import { hasFirewall } from './machine-firewall.ts';
import { nodeTable } from './node-rules.ts';
import { runScript, runTool } from './run-tool.ts';

/** The directory in which the CNI plugin `host-local` records the addresses of pods. */
const cniDataDirectory = '/run/flotilla/cni';

/** A shell script that removes the kubelet's routes, its tunnel and its tables. */
export const routesRemoval = `ip -4 route flush proto ${routeProtocol}
ip -6 route flush proto ${routeProtocol}
ip link delete ${vxlan.name}
${[nodeTable, linkTable, arpTable].map((table) => `nft delete table ${table}`).join('\n')}`;

/**
 * Returns the shell script that creates a probe namespace: a network namespace that is attached like a pod's, and is
 * used to check the pod network. The script's arguments are the namespace's name, its address, the node's address, and
 * the link's name.
 */
export function probeNamespaceScript(): string {
  return readScript(new URL('./probe-namespace.sh', import.meta.url));
}

/**
 * Returns the nftables tables that the kubelet and the Service proxy should have created on this machine, but that do
 * not exist.
 * @param hasPolicies whether the cluster has a NetworkPolicy
 * @throws OperatingError `NFT_FAILED` or `NETWORK_SETUP_FAILED` if `nft` fails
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
    ...(existsSync(`/sys/class/net/${wireguard.name}`) ? [tunnelRuleTable] : []),
    ...(hasPolicies ? ['ip flotilla-policies'] : []),
    ...((await hasFirewall()) ? [admissionTable] : []),
  ];
  return expected.filter((table) => !listed.has(`table ${table}`));
}

/**
 * Creates or repairs the probe namespace: a network namespace that is attached like a pod's, and answers other nodes'
 * health probes.
 * @returns a description of each change made
 * @throws OperatingError `NETWORK_SETUP_FAILED` if a command fails, like all functions in this file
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

/**
 * Writes the CNI configuration that gives containerd's pods routed veth pairs, as the sandbox runtime does. The IP
 * allocations are stored in /run, because no pod survives a reboot.
 */
export async function writeCniConfig(
  directory: string,
  { nodeAddress, ownRanges, tunnel }: NodeRanges & { readonly tunnel?: object | undefined },
): Promise<void> {
  const { mtu } = findUplink(await readKernelNetwork(ownRanges), nodeAddress);
  const ipam = {
    type: 'host-local',
    dataDir: cniDataDirectory,
    ranges: ownRanges.map((subnet) => [{ subnet }]),
    routes: [{ dst: '0.0.0.0/0' }],
  };
  const plugins = [{ type: 'ptp', mtu: mtu - (tunnel ? wireguard.overheadBytes : vxlanOverheadBytes), ipam }];
  mkdirSync(directory, { recursive: true });
  writeJson(join(directory, ownCniFile), { cniVersion: '0.4.0', name: 'flotilla', plugins });
}

/** Removes the routes, links, nftables tables, firewall rules and CNI configuration of a machine whose pods have ended. Idempotent. */
export async function removeMachineNetwork(cniDirectory: string): Promise<void> {
  rmSync(join(cniDirectory, ownCniFile), { force: true });
  await runTool(['sh', '-c', `${routesRemoval}\ntrue`]);
  await runScript(new URL('./remove-network.sh', import.meta.url));
  await distrustInFirewalld();
  await removeOwnTree(cniDataDirectory);
}
