/** Generates the reference pages for the commands from the declarations with which `flotilla` parses its arguments. */
import type { OptionTable } from '@flotilla/base';
import { commandTable } from '../../packages/cli/dist/command-table.js';
import { subcommands as storeSubcommands } from '../../packages/state-store/store-server/dist/daemon/subcommands.js';
import { createProgram } from '../../packages/cli/dist/program.js';
import { environmentName } from '../../packages/foundation/base/dist/config/options.js';
import { code, defaultSentence, listItem, page, sentence } from './markdown.ts';
import { daemon as envtest } from '@flotilla/sdk/envtest';

export type Command = Awaited<ReturnType<typeof createProgram>>;

/** The tree of all commands. The commands can be inspected, but not run. */
export const program = await createProgram({ screen: {}, env: {} } as never);
const daemons = commandTable.filter(({ group }) => group === 'components');

export const fullName = (command: Command): string =>
  command.parent ? `${fullName(command.parent)} ${command.name()}` : command.name();

/** Returns what `--help` prints for a command. */
export function helpText(command: Command): string {
  let text = '';
  command.configureOutput({ writeOut: (part) => (text += part), getOutHelpWidth: () => 120 }).outputHelp();
  return text;
}

/** Returns the subcommands that the help lists, without `help` itself. */
const visibleSubcommands = (command: Command): readonly Command[] =>
  command.commands.filter((one) => command.createHelp().visibleCommands(command).includes(one));

const isDaemon = (command: Command): boolean => daemons.some(({ name }) => fullName(command) === `flotilla ${name}`);

function commandLink(command: Command): string {
  const target = `${isDaemon(command) ? 'components.md' : ''}#${fullName(command).replaceAll(' ', '-')}`;
  return `- [${code(fullName(command))}](${target}): ${sentence(command.description())}`;
}

/** Returns the blocks that describe a command, followed by those of its subcommands. */
function commandBlocks(command: Command, heading: string): readonly string[] {
  const help = command.createHelp();
  const subcommands = visibleSubcommands(command);
  const examples = helpText(command).slice(command.helpInformation().length).trim();
  const items = [
    ...help.visibleArguments(command).map((one) => listItem(one.name(), sentence(help.argumentDescription(one)))),
    ...command.options
      .filter(({ hidden }) => !hidden)
      .map((one) => listItem(one.flags, sentence(help.optionDescription(one)), one.mandatory ? 'Required.' : '')),
  ];
  return [
    `${heading} ${fullName(command)}`,
    sentence(command.description()),
    `Usage: ${code(help.commandUsage(command))}`,
    items.join('\n'),
    examples && `\`\`\`text\n${examples}\n\`\`\``,
    subcommands.length > 0 ? `Subcommands of ${code(fullName(command))}:` : '',
    subcommands.map(commandLink).join('\n'),
    ...subcommands.flatMap((one) => commandBlocks(one, `${heading}#`)),
  ];
}

export function commandsPage(): string {
  const commands = visibleSubcommands(program);
  const groups = [...new Set(commands.map((command) => command.helpGroup()))];
  return page('Commands', [
    `This page lists every \`flotilla\` command with its flags. Every command also accepts \`-h\` or \`--help\`, which prints the
same information, and \`flotilla --version\` prints the version. The commands that run a single component, such as
\`flotilla kubelet\`, are described in [the component reference](components.md).`,
    ...groups.flatMap((group) => [
      `**${group}**`,
      commands
        .filter((command) => command.helpGroup() === group)
        .map(commandLink)
        .join('\n'),
    ]),
    ...commands.filter((command) => !isDaemon(command)).flatMap((command) => commandBlocks(command, '##')),
  ]);
}

/** A command whose flags are an `OptionTable`. */
interface TableCommand {
  readonly usage: string;
  readonly summary: string;
  readonly flags: OptionTable;
  readonly envPrefix?: string | undefined;
}

/**
 * Returns the commands, such as `flotilla kubelet`, that `flotilla` handles directly, before it loads the definitions
 * of its other commands.
 */
export async function loadComponentCommands(): Promise<readonly TableCommand[]> {
  const components = daemons.map(async ({ name, summary, loadProgram }) => ({
    usage: `flotilla ${name}`,
    summary,
    flags: {},
    ...(await loadProgram?.())?.daemon,
  }));
  return [
    ...(await Promise.all(components)),
    ...Object.values(storeSubcommands),
    { usage: 'flotilla envtest', summary: 'with flags, run as the kube-apiserver that envtest starts', ...envtest },
  ];
}

function flagItems({ flags, envPrefix }: TableCommand): string {
  const items = Object.entries(flags).map(([name, option]) => {
    const value = option.kind === 'boolean' ? '' : ` ${option.placeholder ?? option.kind.toUpperCase()}`;
    const variable = envPrefix === undefined ? '' : `Environment variable: ${code(environmentName(envPrefix, name))}.`;
    return listItem(`--${name}${value}`, sentence(option.help), defaultSentence(option), variable);
  });
  return items.join('\n');
}

export async function componentsPage(): Promise<string> {
  return page('Component commands', [
    `This page lists the commands that run a single component, with their flags. \`flotilla up\`, \`init\` and \`join\` start the
components for you and set these flags. You need this page when you run a component by itself, for example
[as a part of a Kubernetes cluster](../guides/migrate.md). All other commands are in [the command reference](commands.md).`,
    `Write a flag as \`--name value\` or \`--name=value\`. To turn a boolean flag off, write \`--name=false\`. If a flag and its
environment variable are both set, the flag takes precedence.`,
    ...(await loadComponentCommands()).flatMap((command) => [
      `## ${command.usage}`,
      sentence(command.summary),
      flagItems(command),
    ]),
  ]);
}
