/** The form in which `command-table.ts` declares a command. */
import type { Daemon } from '@flotilla/base/daemon';
import type { Main } from '@flotilla/base/program';
import type { Command } from 'commander';
import type { ProgramContext } from './terminal/context.ts';

export const groupTitles = {
  local: 'A local cluster:',
  machines: 'A cluster of several machines (as root):',
  any: 'Any cluster:',
  components: 'Single components:',
  other: 'Other commands:',
} as const;

export type Flags = Readonly<Record<string, unknown>>;

/** The properties in which a subcommand may differ from its command. */
export interface CommandProperties {
  /**
   * What `--timeout` does. A command that only sends requests has nothing to roll back, and is abandoned. One that is
   * interrupted cleans up first. Ctrl-C has the same effect.
   * Default: there is no such flag, unless the command defines its own.
   */
  readonly timeout?: 'abandon' | 'interrupt' | undefined;
  /**
   * Gives the command a cluster's umask and resource limits. That exposes nothing, because it writes into a state
   * directory or the image store, which only their owner can enter.
   */
  readonly writesForPods?: boolean;
  /** How long the command waits while another one is starting its local cluster. Default: without limit. */
  readonly startWaitMs?: number;
}

export interface CommandRow extends CommandProperties {
  readonly name: string;
  readonly group: keyof typeof groupTitles | 'internal';
  readonly summary: string;
  /** Loads the function that adds the command's arguments, flags, subcommands and action. */
  readonly load?: () => Promise<(command: Command, context: ProgramContext) => void>;
  /** Loads a program that parses its own arguments. A command that also has `load` runs it only if there are any. */
  readonly loadProgram?: () => Promise<{ readonly main: Main; readonly daemon?: Daemon }>;
  readonly subcommands?: Readonly<Record<string, CommandProperties>>;
  readonly isHidden?: true;
  /** The command needs the definitions of all commands. */
  readonly inspectsCommands?: true;
  /** kubectl has this command too, so its spelling of flags works, and an unknown flag leads to a hint. */
  readonly isKubectlVerb?: true;
  /** The command passes the user's variables on to tests, services or builds. */
  readonly passesEnvironment?: true;
  /** The command reports a slow cluster as a finding, instead of saying what it waits for. */
  readonly hidesWaits?: true;
  /** The command knows better than its exit when its code is worth caching. */
  readonly savesOwnCodeCache?: true;
  /**
   * True if a signal is the command's normal end, after which it exits with 0. Any other command then fails, so that a
   * script does not mistake unfinished work for a success.
   */
  readonly runsUntilStopped?: (flags: Flags) => boolean;
  /** The exit code after an interruption that is reported as an error, such as that of a build. Default: 1. */
  readonly interruptedExitCode?: number;
  /** Runs the command in another process if it has to, and then returns that process's exit code. */
  readonly restart?: (args: readonly string[]) => Promise<number | undefined>;
  /** Rewrites the spellings of flags that commander lacks. */
  readonly rewriteArguments?: (command: Command, args: readonly string[]) => Promise<readonly string[]>;
}

export function propertiesOf(row: CommandRow, subcommand = ''): CommandProperties {
  return { ...row, ...row.subcommands?.[subcommand] };
}
