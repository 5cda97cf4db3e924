import type { Interrupts } from './pod-wait.ts';
import type { Screen } from './screen.ts';

export interface ProgramContext extends Interrupts {
  readonly screen: Screen;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Aborted when the user wants the command to end. */
  readonly signal: AbortSignal;
}
