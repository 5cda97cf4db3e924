/** The entry point of the `flotilla` command. */
import { writeSync } from 'node:fs';
import { runMain, saveCodeCache } from '@flotilla/base/program';
import { findCommand } from './command-table.ts';
import { withHelpFlagLast } from './help-requests.ts';
import { versionLine } from './package-commands.ts';

async function main(argv: readonly string[]): Promise<number> {
  const args = withHelpFlagLast(argv);
  const [name, ...rest] = args;
  const row = findCommand(name);
  if (row?.loadProgram && (!row.load || rest.length > 0)) return (await row.loadProgram()).main(rest, row.summary);
  const code = (await row?.restart?.(rest)) ?? (await (await import('./run-program.ts')).runProgram(args));
  if (code === 0 && !row?.savesOwnCodeCache) saveCodeCache();
  return code;
}

// Scripts ask for the version often, and it needs no parser.
if (process.argv.slice(2).join() === '--version') writeSync(1, `${versionLine()}\n`);
else runMain(main);
