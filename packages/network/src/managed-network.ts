/**
 * The parts of the pod network that only a machine of `init` or `join` has, besides its routes: the probe namespace, an opening in the
 * host's firewall, and containerd's CNI configuration.
 */
import { mkdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { probeAddressIn } from '@flotilla/api';
import { readScript } from '@flotilla/base/child-process';
import { writeJson } from '@flotilla/linux';
import { ownCniFile } from './cni.ts';
import { type NodeRanges, readLinks, routesRemoval, tunnelOverheadBytes } from './machine-routes.ts';
import { runTool } from './run-tool.ts';

/** The name of the network namespace at the node's probe address, and of its link. */
export const probeNamespace = 'flotilla-probe';

function runScript(url: URL, ...args: readonly string[]): Promise<string> {
  return runTool(['sh', '-c', readScript(url), 'sh', ...args]);
}

/** Idempotent. @throws OperatingError `NETWORK_SETUP_FAILED`, as all functions here do */
export async function ensureManagedNetwork({ nodeAddress, ownRanges, clusterRanges }: NodeRanges): Promise<void> {
  const address = probeAddressIn(ownRanges) ?? '';
  await runScript(new URL('./probe-namespace.sh', import.meta.url), probeNamespace, address, nodeAddress);
  await runScript(new URL('./forward-rules.sh', import.meta.url), clusterRanges[0] ?? '');
}

/** Gives containerd's pods routed veth pairs, like the sandbox's. The leases are in /run, because no pod outlives a boot. */
export async function writeCniConfig(directory: string, { nodeAddress, ownRanges }: NodeRanges): Promise<void> {
  const { mtu } = await readLinks(nodeAddress);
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
