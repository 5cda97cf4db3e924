import type { Screen } from '../terminal/screen.ts';

export interface ProgramContext {
  readonly screen: Screen;
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Aborted when the user wants the command to end. */
  readonly signal: AbortSignal;
}
