/** Makes every way of asking for help print the help of the command that was named, or an error if there is no such command. */
import type { Command } from 'commander';

const helpWords = ['help', '--help', '-h'];

/**
 * Rewrites `help image build` and `--help image build` to `image build --help`, and returns other arguments unchanged.
 * Commander's own `help` command ignores the subcommand (`build`), and does not know the flags of daemons.
 */
export function withHelpFlagLast(args: readonly string[]): readonly string[] {
  if (!helpWords.includes(args[0] ?? '')) return args;
  // Keep at most two words: a command and its subcommand. After any further word, the appended `--help` could be parsed
  // as a flag's value or as a container's argument.
  const names = args.slice(1, 3).filter((word) => /^[a-z]/.test(word) && word !== 'help');
  return names.length === 0 ? args : [...names, '--help'];
}

/** Makes a request for the help of an unknown command fail. Commander would print the help of the parent command instead. */
export function refuseHelpForUnknownCommands(program: Command): void {
  program.addHelpText('beforeAll', ({ command }) => {
    const name = command.args.find((word) => !helpWords.includes(word));
    if (command.commands.length === 0 || name === undefined || name.startsWith('-')) return '';
    // If the command has a default subcommand, as in `backup FILE`, then `name` is that subcommand's argument, not an
    // unknown command. Commander has no public getter for the default subcommand.
    if (Reflect.get(command, '_defaultCommandName') !== null) return '';
    if (command.commands.some((one) => [one.name(), ...one.aliases()].includes(name))) return '';
    return command.error(`error: unknown command '${name}'`, { code: 'commander.unknownCommand' });
  });
}
