/** Reads the spec of this machine from its state directory. */
import { existsSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import { cidrsOverlap, shellWord } from '@flotilla/base';
import { type MachineRecord, type StateDirectory, hasMemberLostData } from '@flotilla/cluster';
import { readApiServers, splitHostPort } from '@flotilla/api-client/daemon';
import { readAcceptedConfig } from '../config/accepted-config.ts';
import { readDatastore } from '../datastore.ts';
import type { OwnMember } from '../membership/members.ts';
import { type MachineSpec, machinePorts, machineSpec, nodeCredentialId } from '../spec.ts';
import { ownAddresses } from '../system/addresses.ts';
import { generationNames, ownGeneration } from '../trust/generation.ts';

/**
 * The file that configures image registry mirrors and credentials, in the format of k3s's
 * /etc/rancher/k3s/registries.yaml.
 */
const registriesFile = '/etc/flotilla/registries.yaml';

export async function readMachineSpec(state: StateDirectory, record: MachineRecord): Promise<MachineSpec> {
  const addresses = (await ownAddresses()).map(({ address }) => address);
  const outer = addresses.filter((address) => !cidrsOverlap(`${address}/32`, record.settings.podCidr));
  const spec = machineSpec(record, {
    stateDirectory: state.root,
    servers: readApiServers(state.apiServers).map((server) => splitHostPort(server).host),
    ownNames: [hostname().toLowerCase(), ...outer, ...generationNames(ownGeneration(state))].filter((name) =>
      /^[a-z0-9.-]+$/.test(name),
    ),
    datastore: readDatastore(state),
    config: readAcceptedConfig(state),
  });
  return existsSync(registriesFile) ? { ...spec, images: { fallback: false, registries: registriesFile } } : spec;
}

export function ownMember({ nodeName, address }: Pick<MachineRecord, 'nodeName' | 'address'>): OwnMember {
  return { name: nodeName, peerUrl: `https://${address}:${machinePorts.storePeers}` };
}

/**
 * Returns the `--initial-cluster` value for a store member that already has data. The value lists only the member
 * itself, because the data contains the other members. Without data, the member refuses to start.
 */
export function resumedCluster(record: Pick<MachineRecord, 'nodeName' | 'address'>): string {
  const { name, peerUrl } = ownMember(record);
  return `${name}=${peerUrl}`;
}

/** Returns true once this machine's store member has recorded that it was removed from the store. */
export function isMemberRemoved(state: StateDirectory, { nodeName }: MachineRecord): boolean {
  return existsSync(join(state.store(nodeName), 'removed'));
}

/** Says what has happened and what to do if this machine's store member has lost its data. */
export function describeLostData(
  state: StateDirectory,
  { nodeName }: MachineRecord,
): { readonly cause: string; readonly remedy: string } | undefined {
  if (readDatastore(state) || !hasMemberLostData(state, nodeName)) return undefined;
  return {
    cause: `the store's member has lost its data in ${state.store(nodeName)}`,
    remedy:
      `if its disk is not mounted, mount it. If the other servers have a quorum, run \`flotilla node remove ${shellWord(nodeName)}\` on one of them ` +
      'and `flotilla leave --force` here, and join again. Otherwise run `flotilla recover` on a server that has its data or, ' +
      'if none has, `flotilla recover --snapshot FILE` with a file from `flotilla snapshot list`',
  };
}

/**
 * Returns true if the machine's agent has ever started. If it has not, nothing has changed the machine's network or run
 * a pod.
 */
export function hasNodeRun(state: StateDirectory): boolean {
  return existsSync(state.kubeconfigOf(nodeCredentialId));
}
