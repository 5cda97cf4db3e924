import type { Interrupts } from './pod-wait.ts';
import type { Screen } from './screen.ts';
import type { CommandWaits } from './waits.ts';

export interface ProgramContext extends Interrupts {
  readonly screen: Screen;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Aborted when the user wants the command to end, or its `--timeout` has passed. */
  readonly signal: AbortSignal;
  /** Absent for `status`, which reports a slow cluster instead of waiting for it. */
  readonly waits?: CommandWaits | undefined;
}
