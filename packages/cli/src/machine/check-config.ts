/** Implements `flotilla check-config`, which validates the machine's config file. */
import { resolve } from 'node:path';
import { readMachineRecord, stateDirectoryAt } from '@flotilla/cluster';
import { acceptConfig, checkMachineConfig, machineConfigFile } from '@flotilla/machines/check-config';
import type { ProgramContext } from '../terminal/context.ts';
import type { StateFlags } from './machine.ts';

export interface CheckConfigFlags extends StateFlags {
  /**
   * If true, a valid config becomes the machine's active config. This hidden flag is used by the supervisor, which runs
   * `check-config` as a child process.
   */
  readonly accept?: boolean;
}

/**
 * Validates the machine's config file for the machine's role, and prints the result. A machine that is not set up yet
 * is checked as a server.
 * @throws OperatingError `CONFIG_UNREADABLE` or `CONFIG_INVALID` if the file cannot be read or is invalid
 */
export async function checkConfig(
  { stateDir, accept = false }: CheckConfigFlags,
  { screen }: ProgramContext,
): Promise<void> {
  const state = stateDirectoryAt(resolve(stateDir));
  const record = readMachineRecord(state);
  const checked = await checkMachineConfig(record ?? { role: 'server' });
  for (const warning of checked?.warnings ?? []) screen.write(`warning: ${warning}\n`);
  if (accept) return void acceptConfig(state, checked);
  const next = record ? ' Changes take effect when Flotilla restarts: `systemctl restart flotilla`.' : '';
  screen.write(
    checked ? `${machineConfigFile} is valid.${next}\n` : `There is no ${machineConfigFile}, so the defaults apply.\n`,
  );
}
