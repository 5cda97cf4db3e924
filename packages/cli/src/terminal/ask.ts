/** Asks the user before a command does something that can't be undone. */
import { createInterface } from 'node:readline';
import { OperatingError, printableLines } from '@flotilla/base';

export interface Loss {
  /** Names what is destroyed and where it belongs. It completes the sentence "this would …". */
  readonly action: string;
  /** True if `--yes` was given. */
  readonly yes: boolean | undefined;
  /** Set if the user may mean something else than the command has found, so that `--yes` does not count. Says what to do. */
  readonly doubt?: string | undefined;
}

/**
 * Decides whether a command may destroy something irreplaceable. That takes `--yes`, or an answer on a terminal.
 * @throws OperatingError `NOT_CONFIRMED` if it may not
 */
export async function confirmLoss({ action, yes = false, doubt }: Loss): Promise<void> {
  if (yes && doubt === undefined) return;
  if (!process.stdin.isTTY)
    throw new OperatingError('NOT_CONFIRMED', `this would ${action}: ${doubt ?? 'confirm with --yes'}`);
  if (!(await askYesOrNo(`${action.charAt(0).toUpperCase()}${action.slice(1)}?`)))
    throw new OperatingError('NOT_CONFIRMED', 'nothing was changed');
}

/**
 * Asks a yes/no question, and returns true only if the user answers "y" or "yes". Standard input must be a terminal.
 */
export async function askYesOrNo(question: string): Promise<boolean> {
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  process.stderr.write(`${printableLines(question)}\n`);
  terminal.setPrompt('[y/N] ');
  terminal.prompt();
  // Ctrl-C and Ctrl-D end the line iterator, which counts as "no".
  const answer = await terminal[Symbol.asyncIterator]().next();
  terminal.close();
  return answer.done !== true && /^y(es)?$/i.test(answer.value.trim());
}
