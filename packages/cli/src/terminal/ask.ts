/** Asks the user before a command does something that can't be undone. */
import { createInterface } from 'node:readline';

/**
 * Asks a yes/no question, and returns true only if the user answers "y" or "yes". Standard input must be a terminal.
 */
export async function askYesOrNo(question: string): Promise<boolean> {
  const terminal = createInterface({ input: process.stdin, output: process.stderr });
  process.stderr.write(`${question}\n`);
  terminal.setPrompt('[y/N] ');
  terminal.prompt();
  // Ctrl-C and Ctrl-D end the line iterator, which counts as "no".
  const answer = await terminal[Symbol.asyncIterator]().next();
  terminal.close();
  return answer.done !== true && /^y(es)?$/i.test(answer.value.trim());
}
