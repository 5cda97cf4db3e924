/** Builds commander's tree of commands from the rows of `command-table.ts`. */
import { Command } from 'commander';
import { type CommandProperties, type CommandRow, groupTitles, propertiesOf } from './command-row.ts';
import { commandTable } from './command-table.ts';
import { refuseHelpForUnknownCommands, shortenProgramHelp } from './help-requests.ts';
import { versionLine } from './package-commands.ts';
import { refuseConflictingFlags } from './repeated-flags.ts';
import type { ProgramContext } from './terminal/context.ts';
import { addTimeoutFlag } from './timeout-flag.ts';

interface ProgramOptions {
  /** The commands to load. Default: all. */
  readonly rows?: readonly CommandRow[] | undefined;
  readonly startTimeout?: ((timeoutMs: number) => void) | undefined;
}

/** Instead of exiting the process, the program throws a `CommanderError` that carries the exit code. */
export async function createProgram(context: ProgramContext, options: ProgramOptions = {}): Promise<Command> {
  const { rows = commandTable, startTimeout = context.waits?.startTimeout } = options;
  const program = new Command('flotilla')
    .description('A Kubernetes cluster in one command.')
    .version(versionLine(), '--version', 'print the version')
    // A flag belongs to the command that it follows, so that the two `-f` in `compose -f FILE logs -f` are parsed as
    // different flags.
    .enablePositionalOptions()
    // The subcommands inherit these settings.
    .exitOverride()
    .configureOutput({ writeOut: (text) => context.screen.writeRaw(text) })
    .showHelpAfterError('(use --help for usage)');
  for (const row of rows) {
    if (row.group === 'internal') continue;
    const command = program.commandsGroup(groupTitles[row.group]).command(row.name, { hidden: row.isHidden === true });
    command.description(row.summary);
    if (row.load) (await row.load())(command, context);
    else command.allowUnknownOption();
    for (const leaf of command.commands.length > 0 ? command.commands : [command]) {
      const properties = propertiesOf(row, leaf === command ? '' : leaf.name());
      if (properties.timeout) addTimeoutFlag(leaf, startTimeout);
      addHooks(leaf, properties, context);
    }
  }
  program.commandsGroup(groupTitles.other).helpCommand('help [command]', 'display help for a command');
  refuseConflictingFlags(program);
  refuseHelpForUnknownCommands(program);
  shortenProgramHelp(program);
  return program;
}

function addHooks(command: Command, properties: CommandProperties, context: ProgramContext): void {
  const { writesForPods, startWaitMs = Infinity } = properties;
  if (writesForPods) command.hook('preAction', async () => (await import('./process-settings.ts')).usePodSettings());
  if (startWaitMs > 0 && command.options.some(({ long }) => long === '--state-dir'))
    command.hook('preAction', async () =>
      (await import('./local-cluster/concurrent-commands.ts')).waitForStart(command, startWaitMs, context),
    );
}
