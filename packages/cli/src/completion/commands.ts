/**
 * Implements shell completion. The completion scripts call `flotilla __complete`, which reads the program's own command
 * definitions, so an installed script never goes stale.
 */
import { Argument, type Command, type Option } from 'commander';
import type { ProgramContext } from '../terminal/context.ts';
import { clusterName, localClusters, nearestStateBase } from '../cluster-choice/project.ts';

/**
 * The completion script for each shell. A script passes the words up to the cursor to `flotilla __complete`, which
 * prints one `WORD<tab>DESCRIPTION` line per candidate. If there are no candidates, the script completes file names.
 */
const scripts = {
  bash: `_flotilla() {
  local IFS=$'\\n'
  COMPREPLY=($("\${1/#\\~/$HOME}" __complete -- "\${COMP_WORDS[@]:1:COMP_CWORD-1}" "$2" 2>/dev/null | cut -f 1))
}
complete -o default -F _flotilla flotilla
`,
  zsh: `#compdef flotilla
_flotilla() {
  local -a found
  found=(\${(f)"$(\${~words[1]} __complete -- "\${(@)words[2,CURRENT-1]}" "$PREFIX" 2>/dev/null | tr '\\t' :)"})
  if (( $#found )); then _describe flotilla found; else compset -P '--*='; _files; fi
}
if [[ $funcstack[1] == _flotilla ]]; then _flotilla; else compdef _flotilla flotilla; fi
`,
  fish: `function __flotilla_complete
  set -l words (commandline -opc)
  set -l current (commandline -ct)
  $words[1] __complete -- $words[2..] "$current" 2>/dev/null | string match '*'
  or __fish_complete_path "$current"
end
complete -c flotilla -f -a '(__flotilla_complete)'
`,
};

const setUp = `
Add the line for your shell to its startup file:
  ~/.bashrc                    eval "$(flotilla completion bash)"
  ~/.zshrc, after compinit     eval "$(flotilla completion zsh)"
  ~/.config/fish/config.fish   flotilla completion fish | source`;

export function defineCompletion(command: Command, { screen }: ProgramContext): void {
  command
    .addArgument(new Argument('<shell>', 'the shell').choices(Object.keys(scripts)))
    .addHelpText('after', setUp)
    .action((shell: keyof typeof scripts) => screen.write(scripts[shell]));
}

export function defineComplete(command: Command, { screen }: ProgramContext): void {
  command.arguments('[words...]').action((words: string[]) => {
    const current = words.at(-1) ?? '';
    const found = candidates(positionAfter(command.parent ?? command, words.slice(0, -1)), current);
    screen.write(found.flatMap((line) => (line.startsWith(current) ? `${line}\n` : [])).join(''));
  });
}

interface Position {
  readonly command: Command;
  /** The number of positional arguments that have been typed for `command` so far. */
  readonly argumentCount: number;
  /** The flag whose value is the next word, if the last word was a flag that takes a value. */
  readonly option?: Option | undefined;
}

function positionAfter(program: Command, words: readonly string[]): Position {
  let position: Position = { command: program, argumentCount: 0 };
  // Drop `=`, because bash splits `--output=json` into three words. Drop `help`, so that `help COMMAND` completes like
  // `COMMAND`.
  for (const word of words.filter((one) => one !== '=' && one !== 'help')) {
    const { command, argumentCount, option } = position;
    const subcommand = command.commands.find((one) => [one.name(), ...one.aliases()].includes(word));
    if (option) position = { command, argumentCount };
    else if (word.startsWith('-')) position = { command, argumentCount, option: optionWithValue(command, word) };
    else position = { command: subcommand ?? command, argumentCount: subcommand ? 0 : argumentCount + 1 };
  }
  return position;
}

/**
 * Returns true if the word being completed is the name of a local cluster. That applies to the value of `--cluster`
 * and, in commands that have both `--cluster` and `--name`, also to the value of `--name` and to the first argument.
 */
function wantsCluster({ command, argumentCount, option }: Position): boolean {
  if (!optionWithValue(command, '--cluster')) return false;
  if (option) return option.long === '--cluster' || option.long === '--name';
  return argumentCount === 0 && command.registeredArguments.length > 0 && !!optionWithValue(command, '--name');
}

function candidates(position: Position, current: string): readonly string[] {
  const { command, argumentCount, option } = position;
  if (wantsCluster(position) && !current.startsWith('-')) return localClusters(nearestStateBase).map(clusterName);
  if (option) return option.argChoices ?? [];
  const help = command.createHelp();
  const flag = /^(--[^=]+)=/.exec(current)?.[1];
  if (flag) return (optionWithValue(command, flag)?.argChoices ?? []).map((choice) => `${flag}=${choice}`);
  if (current.startsWith('-'))
    return help.visibleOptions(command).map(({ long, short, description }) => `${long ?? short}\t${description}`);
  if (command.commands.length > 0 && argumentCount === 0)
    return help.visibleCommands(command).map((one) => `${one.name()}\t${one.description()}`);
  return command.registeredArguments.find(({ variadic }, i) => variadic || i === argumentCount)?.argChoices ?? [];
}

function optionWithValue({ options }: Command, flag: string): Option | undefined {
  return options.find(({ long, short, required }) => required && (long === flag || short === flag));
}
