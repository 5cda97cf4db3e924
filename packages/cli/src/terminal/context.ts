/** Defines the context that every `flotilla` command receives: its terminal, environment and abort signal. */
import type { Interrupts } from './pod-wait.ts';
import type { Screen } from './screen.ts';
import type { CommandWaits } from './waits.ts';

export interface ProgramContext extends Interrupts {
  readonly screen: Screen;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Aborted when the user interrupts the command, or when its `--timeout` expires. */
  readonly signal: AbortSignal;
  /**
   * Reports what the command is waiting for, and enforces `--timeout`. Absent for `status`, which reports a slow
   * cluster instead of waiting for it.
   */
  readonly waits?: CommandWaits | undefined;
}
