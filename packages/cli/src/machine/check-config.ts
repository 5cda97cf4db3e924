/** `flotilla check-config`. */
import { resolve } from 'node:path';
import { readMachineRecord, stateDirectoryAt } from '@flotilla/cluster';
import { acceptConfig, checkMachineConfig, machineConfigFile } from '@flotilla/machines/check-config';
import type { ProgramContext } from '../terminal/context.ts';
import type { StateFlags } from './machine.ts';

export interface CheckConfigFlags extends StateFlags {
  /** The supervisor passes this to a child of its own, which makes a valid config the machine's. */
  readonly accept?: boolean;
}

/** A machine that is not set up yet is checked as a server. @throws OperatingError `CONFIG_UNREADABLE` or `CONFIG_INVALID` */
export async function checkConfig(
  { stateDir, accept = false }: CheckConfigFlags,
  { screen }: ProgramContext,
): Promise<void> {
  const state = stateDirectoryAt(resolve(stateDir));
  const record = readMachineRecord(state);
  const checked = await checkMachineConfig(record?.role ?? 'server');
  for (const warning of checked?.warnings ?? []) screen.write(`warning: ${warning}\n`);
  if (accept) return void acceptConfig(state, checked);
  const next = record ? ' Changes take effect when Flotilla restarts: `systemctl restart flotilla`.' : '';
  screen.write(
    checked ? `${machineConfigFile} is valid.${next}\n` : `There is no ${machineConfigFile}, so the defaults apply.\n`,
  );
}
