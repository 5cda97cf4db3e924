/** The context of every command on a machine. */
import { OperatingError } from '@flotilla/base';
import {
  type CommandContext,
  type MachineRecord,
  type StateDirectory,
  isCopy,
  readMachineRecord,
  readRunning,
  shellQuote,
} from '@flotilla/cluster';

export interface MachineContext extends CommandContext {
  readonly state: StateDirectory;
  readonly env: Readonly<Record<string, string | undefined>>;
}

/** Returns the machine's supervisor and the processes that it runs. A command waits longer while they are busy. */
export function machinePids({ state }: Pick<MachineContext, 'state'>): readonly number[] {
  const running = readRunning(state.running);
  return running ? [running.pid, ...running.processes.flatMap(({ pid }) => pid ?? [])] : [];
}

/** @throws OperatingError `NOT_A_MACHINE`, `STATE_COPIED`, and what `readMachineRecord` throws */
export function requireRecord(state: StateDirectory): MachineRecord {
  const record = readMachineRecord(state);
  if (record) {
    refuseCopiedState(state);
    return record;
  }
  const text = `this machine is in no cluster of \`init\` or \`join\`: ${state.root} has no machine.json. If it was set up with --state-dir, give that again`;
  throw new OperatingError('NOT_A_MACHINE', text);
}

/** Two members with one id could both vote, and an old copy lacks writes that its member has acknowledged. @throws OperatingError `STATE_COPIED` */
export function refuseCopiedState(state: StateDirectory): void {
  if (!isCopy(state)) return;
  throw new OperatingError(
    'STATE_COPIED',
    `${state.root} is a copy of a machine's state, and two machines with one identity would damage their cluster: remove it, and use \`flotilla join\`. ` +
      `If it was moved here and the original has not run since, \`rm ${shellQuote(state.origin)}\` accepts it`,
  );
}
