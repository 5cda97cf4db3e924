/** Runs a program as the whole process. */
import { explainsItself } from '../errors.ts';
import { preventExitDeadlock } from './exit-deadlock.ts';

/** Takes the arguments after the program's name and a summary for its help, and returns the exit code. */
export type Main = (argv: readonly string[], summary?: string) => Promise<number>;

/** Exits without waiting for the event loop to drain: nothing needs the handles that are still open. */
export function runMain(main: Main): void {
  preventExitDeadlock();
  main(process.argv.slice(2)).then((code) => process.exit(code), fail);
}

function fail(error: unknown): void {
  // Rethrow unexpected errors so that Node prints the stack trace, which belongs in a daemon's log.
  if (!explainsItself(error)) throw error;
  process.stderr.write(`flotilla: ${error.message}\n`);
  process.exit(1);
}
