/** The subcommands and flags of `flotilla files`. */
import { type Command, InvalidArgumentError } from 'commander';
import type { ProgramContext } from '../terminal/context.ts';
import type { FilesFlags } from './files.ts';

export function addFilesCommands(program: Command, context: ProgramContext): void {
  const group = program
    .command('files')
    .description("remove or take over the files that containers have left in your directories under other users' ids");
  const actions = [
    [
      'rm',
      'remove',
      'remove the files that your subordinate ids own, such as those of a database; your own files stay',
    ],
    ['chown', 'chown', 'make yourself the owner of the files that your subordinate ids own'],
  ] as const;
  for (const [name, action, description] of actions) {
    group
      .command(`${name} <paths...>`)
      .description(description)
      .option('--from <uid>', 'only the files of this user of a container, such as 999', parseUid)
      .option('-y, --yes', 'do not ask for confirmation')
      .action(async (paths: readonly string[], flags: FilesFlags) =>
        (await import('./files.ts')).runFiles(action, { ...flags, paths }, context),
      );
  }
}

function parseUid(text: string): number {
  if (/^[1-9]\d{0,9}$/.test(text)) return Number(text);
  throw new InvalidArgumentError('Give a numeric uid above 0.');
}
