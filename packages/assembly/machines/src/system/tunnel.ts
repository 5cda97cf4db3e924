/** Checks, restores and removes a machine's WireGuard tunnel, and replaces its key. The kubelet maintains the tunnel. */
import { existsSync } from 'node:fs';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type MachineRecord, type StateDirectory, readRunning, waitUntil } from '@flotilla/cluster';
import {
  cniConfigFile,
  isKeyReplacementPending,
  missingWireguardPackages,
  removeTunnel,
  requestKeyReplacement,
  restoreTunnel,
  tunnelDirectoryIn,
} from '@flotilla/network';
import { readAcceptedConfig } from '../config/accepted-config.ts';
import { type MachineConfig, machineConfigFile } from '../config/machine-config.ts';
import { type MachineContext, requireRecord } from '../context.ts';
import { cniDirectory } from '../requirements.ts';

const tunnelDirectory = (state: StateDirectory, { nodeName }: MachineRecord): string =>
  tunnelDirectoryIn(state.node(nodeName));

/** Returns true unless the network is trusted, or belongs to the administrator's CNI plugins. */
export function wantsTunnel({ ignoresCni }: Pick<MachineRecord, 'ignoresCni'>, config?: MachineConfig): boolean {
  return config?.trustedNetwork !== true && (ignoresCni !== false || cniConfigFile(cniDirectory) === undefined);
}

export async function wireguardProblems(): Promise<readonly string[]> {
  const missing = await missingWireguardPackages();
  if (missing.length === 0) return [];
  return [
    `WireGuard, which encrypts the traffic between machines, is missing: install ${missing.join(' and ')}. ` +
      `If nobody else can read that network, set \`trustedNetwork: true\` in ${machineConfigFile} on all machines instead`,
  ];
}

/**
 * Brings back the tunnel after a boot, before any process can send past it. Removes it if the machine no longer wants
 * one. A failure is only reported, because the kubelet tries again.
 */
export async function prepareTunnel(record: MachineRecord, { state, clock, report }: MachineContext): Promise<void> {
  const directory = tunnelDirectory(state, record);
  try {
    if (wantsTunnel(record, readAcceptedConfig(state))) await restoreTunnel(directory, record.address, clock);
    else if (existsSync(directory)) await removeMachineTunnel(state, record);
  } catch (error) {
    report(`failed to set up the tunnel to the other machines: ${errorMessageOf(error)}`);
  }
}

export function removeMachineTunnel(state: StateDirectory, record: MachineRecord): Promise<void> {
  return removeTunnel(tunnelDirectory(state, record), record.interface);
}

/**
 * Implements `flotilla node rotate-key`. Resolves when the new key is published and in use.
 * @throws OperatingError `NOT_A_MACHINE`, `NO_TUNNEL` or `NOT_RUNNING` if there is no key in use
 */
export async function rotateTunnelKey(context: MachineContext): Promise<void> {
  const { state } = context;
  const directory = tunnelDirectory(state, requireRecord(state));
  if (!existsSync(directory)) throw new OperatingError('NO_TUNNEL', 'this machine has no WireGuard tunnel');
  if (!readRunning(state.running)) throw new OperatingError('NOT_RUNNING', 'start Flotilla on this machine first');
  await requestKeyReplacement(directory);
  const pending = 'the new key has not been published; this machine keeps trying, and uses the old key until then';
  await waitUntil(context, () => Promise.resolve(isKeyReplacementPending(directory) ? pending : undefined));
}
