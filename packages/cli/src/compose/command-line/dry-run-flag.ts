/** Defines `--dry-run`. Local files have no guard against a dry run, so a command is refused until it is listed here. */
import type { Command } from 'commander';
import type { ProjectFlags } from '@flotilla/compose/commands/session/load';

const previewedCommands =
  'build commit create down kill pause pull push restart rm scale start stop unpause up volumes'.split(' ');

const readOnlyCommands = 'config convert events images logs ls port ps stats top version wait'.split(' ');

/** The flags with which a read-only command changes something. */
const writingFlags = new Set(['--output', '--down-project']);

/** Adds the flag before and after each subcommand. Call it once all subcommands are defined. */
export function addDryRunFlag(group: Command): void {
  group.option('--dry-run', 'print what the command would do, and change nothing');
  for (const command of group.commands)
    command
      .addOption(command.createOption('--dry-run').hideHelp())
      .on('option:dry-run', () => group.setOptionValue('dryRun', true));
  group.hook('preAction', (_, command) => {
    if (!group.opts<ProjectFlags>().dryRun) return;
    const flag = command.options.find(
      (one) => writingFlags.has(one.long ?? '') && command.getOptionValue(one.attributeName()) !== undefined,
    );
    if (!flag && [...previewedCommands, ...readOnlyCommands].includes(command.name())) return;
    const words = flag ? `${command.name()} ${flag.long}` : command.name();
    command.error(
      `error: \`compose ${words}\` can change containers or files, and has no preview for --dry-run. Nothing was done.`,
    );
  });
}
