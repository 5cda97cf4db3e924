/** Defines the `flotilla files` command, with its subcommands and flags. */
import { type Command, InvalidArgumentError } from 'commander';
import type { ProgramContext } from '../terminal/context.ts';
import type { FilesFlags } from './files.ts';

export function defineFiles(group: Command, context: ProgramContext): void {
  const actions = [
    [
      'rm',
      'remove',
      "remove the files owned by your subordinate user IDs, such as a database container's files; your own files are kept",
    ],
    ['chown', 'chown', 'take ownership of the files owned by your subordinate user IDs'],
  ] as const;
  for (const [name, action, description] of actions) {
    group
      .command(`${name} <paths...>`)
      .description(description)
      .option('--from <uid>', 'only affect the files of this container user ID, such as 999', parseUid)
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
