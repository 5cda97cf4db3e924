/** Defines the context that every command on a machine receives, and the checks of the machine's record. */
import { existsSync, readFileSync } from 'node:fs';
import { readApiServers } from '@flotilla/api-client/daemon';
import { OperatingError, shellQuote } from '@flotilla/base';
import {
  type CommandContext,
  type MachineRecord,
  type StateDirectory,
  certificateFiles,
  isCopy,
  readMachineRecord,
  readRunning,
  type RecordAccess,
  migrateState,
} from '@flotilla/cluster';
import { refuseOldServers } from './version-check.ts';

export interface MachineContext extends CommandContext {
  readonly state: StateDirectory;
  readonly env: Readonly<Record<string, string | undefined>>;
}

/**
 * Returns the PIDs of the machine's supervisor and of the processes that it runs. Commands extend their timeouts while
 * these processes are busy.
 */
export function machinePids({ state }: Pick<MachineContext, 'state'>): readonly number[] {
  const running = readRunning(state.running);
  return running ? [running.pid, ...running.processes.flatMap(({ pid }) => pid ?? [])] : [];
}

/**
 * Returns the machine's record from `machine.json`.
 * @throws OperatingError `NOT_A_MACHINE` if there is no record, `STATE_COPIED` if the state directory is a copy, and
 *   the errors of `readMachineRecord`
 */
export function requireRecord(state: StateDirectory, access?: RecordAccess): MachineRecord {
  const record = readMachineRecord(state, access);
  if (record) {
    refuseCopiedState(state);
    return record;
  }
  const text = `this machine was not set up with \`init\` or \`join\`: ${state.root} has no machine.json. If it was set up with --state-dir, pass the same --state-dir again`;
  throw new OperatingError('NOT_A_MACHINE', text);
}

/**
 * Refuses to use a state directory that is a copy. Two store members with the same ID could both vote, and an old copy
 * lacks writes that its member has acknowledged.
 * @throws OperatingError `STATE_COPIED` if the state directory is a copy
 */
export function refuseCopiedState(state: StateDirectory): void {
  if (!isCopy(state)) return;
  throw new OperatingError(
    'STATE_COPIED',
    `${state.root} is a copy of a machine's state, and two machines with one identity would damage their cluster: remove it, and use \`flotilla join\`. ` +
      `If it was moved here and the original has not run since, \`rm ${shellQuote(state.origin)}\` accepts it`,
  );
}

/**
 * Migrates the state of a stopped machine, if it has an earlier format. A copy is left alone, because it is refused.
 * @throws OperatingError `SERVER_TOO_OLD` if this version can't run beside the cluster's servers
 */
export async function migrateMachine({ state }: Pick<MachineContext, 'state'>): Promise<void> {
  if (!existsSync(state.machine) || isCopy(state)) return;
  const { certificate } = certificateFiles(state.pki, 'ca');
  if (existsSync(certificate) && !readRunning(state.running))
    await refuseOldServers(readApiServers(state.apiServers), readFileSync(certificate));
  await migrateState(state);
}
