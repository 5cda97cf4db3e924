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
  if (names.length > 0) return [...names, '--help'];
  return args.includes('--all') ? ['--all', '--help'] : args;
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

/** Fits a terminal of 80 columns and 24 lines, with the prompt below it. */
const firstDayHelp = `Usage: flotilla COMMAND [options]

Run a Kubernetes cluster on this machine:
  up          start a cluster; Ctrl-C stops it
  down        stop it, and keep its data
  destroy     delete it with its data
  doctor      check what this machine supports
Use a cluster:
  status      check its health
  apply       create or update the objects in a manifest
  get         show objects, such as pods
  logs        print the logs of a pod
  url         print the URL of a Service
  kubeconfig  connect kubectl
  compose     run the services of a compose.yaml
  dashboard   serve the web dashboard
  chaos       kill its leaders, and verify that nothing is lost
Run on several machines:
  init        create a cluster, with this machine as its first server
  join        add this machine to a cluster
  store       run only a member of the etcd-compatible store

\`flotilla help COMMAND\` explains a command. \`flotilla help --all\` lists all.
`;

/** Limits the program's own help to the commands of the first day, unless the user has typed `--all`. */
export function shortenProgramHelp(program: Command): void {
  const { formatHelp } = program.createHelp();
  program.configureHelp({
    formatHelp: (command, help) =>
      command.args.includes('--all') ? formatHelp.call(help, command, help) : firstDayHelp,
  });
}
