/** Reads the spec of this machine from its state directory. */
import { existsSync } from 'node:fs';
import { hostname } from 'node:os';
import { join } from 'node:path';
import {
  type MachineRecord,
  type StateDirectory,
  cidrsOverlap,
  readApiServers,
  splitHostPort,
} from '@flotilla/cluster';
import { readAcceptedConfig } from '../config/accepted-config.ts';
import { readDatastore } from '../datastore.ts';
import type { OwnMember } from '../membership/members.ts';
import { type MachineSpec, machinePorts, machineSpec, nodeCredentialId } from '../spec.ts';
import { ownAddresses } from '../system/addresses.ts';
import { generationNames, ownGeneration } from '../trust/generation.ts';

/** Mirrors and credentials of registries, as k3s has them in /etc/rancher/k3s/registries.yaml. */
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

/** The `--initial-cluster` of a member that has data. Its data says who the others are; without any it refuses to start. */
export function resumedCluster(record: Pick<MachineRecord, 'nodeName' | 'address'>): string {
  const { name, peerUrl } = ownMember(record);
  return `${name}=${peerUrl}`;
}

/** True once the member has learned that it was removed from the store. */
export function isMemberRemoved(state: StateDirectory, { nodeName }: MachineRecord): boolean {
  return existsSync(join(state.brain(nodeName), 'removed'));
}

/** False as long as no agent has started, and so nothing has changed the machine's network or run a pod. */
export function hasNodeRun(state: StateDirectory): boolean {
  return existsSync(state.kubeconfigOf(nodeCredentialId));
}
