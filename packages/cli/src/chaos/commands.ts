/** Defines the `flotilla chaos` command and its flags. */
import { Argument, type Command, InvalidArgumentError, Option } from 'commander';
import type { LeaderRole } from '@flotilla/local-cluster/leaders';
import type { ChaosArguments, ChaosFlags } from './chaos.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { parseTimeout } from '../terminal/pod-wait.ts';
import { withNamedChoice } from '../cluster-choice/cluster-flags.ts';

const maxRounds = 100;
const roles: readonly LeaderRole[] = ['store', 'scheduler', 'controllers'];

const help = `
The command writes objects, watches them and schedules pods in the namespace flotilla-chaos, which it deletes at the end.
It exits with 1 if an acknowledged write or a watch event is lost, if the history of its store clients is not linearizable,
if the cluster does not recover, or if COMMAND fails. It ignores $KUBECONFIG.

By default, each leader is killed once. With --seed, --duration or a COMMAND, all three faults occur in a random order.
The faults continue until COMMAND ends. It gets the variables of \`flotilla endpoints\`, and the cluster's $KUBECONFIG.

The cluster needs replicas: \`flotilla up --config local\` replicates every component, and \`flotilla up --members 3\`
replicates the store.

Examples:
  flotilla chaos                               kill each leader once
  flotilla chaos store --rounds 10             kill the store's leader ten times
  flotilla chaos scheduler --pause -o json
  flotilla chaos --duration 10m --report chaos.svg
  flotilla chaos --seed 7 -- npm test          run your tests during a repeatable schedule of faults`;

export function defineChaos(command: Command, context: ProgramContext): void {
  const components = new Argument(
    '[components...]',
    'components whose leader gets the faults (default: all that have replicas)',
  );
  withNamedChoice(command)
    .usage('[options] [components...] [-- COMMAND]')
    // Commander appends the words of COMMAND to the components, so `splitArguments` checks the choices instead.
    .addArgument(components.choices(roles).argParser((word, words?: string[]) => [...(words ?? []), word]))
    .option('--kill', 'kill the leader (SIGKILL)')
    .option('--pause', 'pause the leader (SIGSTOP) until another replica has taken over')
    .option('--partition', "cut the store's leader off from the other members, while clients still reach it")
    .option(
      '--rounds <number>',
      `number of times that each leader gets each fault, from 1 to ${maxRounds} (default: 1, or no limit with --duration or COMMAND)`,
      parseRounds,
    )
    .option('--duration <duration>', 'keep injecting faults for this time, such as 90s or 10m', parseTimeout)
    .option('--seed <number>', 'draw the order and the timing of the faults from this number', parseSeed)
    .option('--report <file>', 'draw leaders, faults and latencies on a timeline, as an SVG picture')
    .addOption(new Option('-o, --output <format>', 'output format').choices(['json']))
    .addHelpText('after', help)
    .action(async (words: string[], flags: ChaosFlags) => {
      const split = splitArguments(words, command);
      await (await import('./chaos.ts')).runChaos(split, flags, context);
    });
}

function splitArguments(words: readonly string[], command: Command): ChaosArguments {
  // Only the parent's arguments still contain the `--`.
  const typed = command.parent?.args ?? [];
  const argv = typed.includes('--') ? typed.slice(typed.indexOf('--') + 1) : [];
  if (typed.includes('--') && !argv[0]) command.error('error: a command must follow --');
  const toRole = (word: string): LeaderRole =>
    roles.find((role) => role === word) ??
    command.error(`error: '${word}' is not a component. Choose from ${roles.join(', ')}, or put -- before a command`);
  return { named: words.slice(0, words.length - argv.length).map(toRole), argv };
}

function parseSeed(text: string): number {
  if (/^\d+$/.test(text) && Number(text) < 2 ** 32) return Number(text);
  throw new InvalidArgumentError(`Give a number from 0 to ${2 ** 32 - 1}.`);
}

function parseRounds(text: string): number {
  if (/^[1-9]\d*$/.test(text) && Number(text) <= maxRounds) return Number(text);
  throw new InvalidArgumentError(`Give a number from 1 to ${maxRounds}.`);
}
