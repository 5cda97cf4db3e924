/** Defines the `flotilla chaos` command and its flags. */
import { Argument, type Command, InvalidArgumentError, Option } from 'commander';
import type { LeaderRole } from '@flotilla/local-cluster/leaders';
import type { ChaosFlags } from './chaos.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { withNamedChoice } from '../cluster-choice/cluster-flags.ts';

const maxRounds = 100;

const help = `
The command writes objects, watches them and schedules pods in the namespace flotilla-chaos, which it deletes at the end.
It exits with 1 if an acknowledged write or a watch event is lost, or if the cluster does not recover. It ignores
$KUBECONFIG.

The cluster needs replicas: \`flotilla up --config local\` replicates every component, and \`flotilla up --members 3\`
replicates the store.

Examples:
  flotilla chaos                               kill each leader once
  flotilla chaos store --rounds 10             kill the store's leader ten times
  flotilla chaos scheduler --pause -o json`;

export function addChaosCommand(program: Command, context: ProgramContext): void {
  const components = new Argument(
    '[components...]',
    'components whose leader is killed or paused (default: all that have replicas)',
  );
  withNamedChoice(program.command('chaos'))
    .description("kill or pause a cluster's leaders under load, and verify that nothing is lost")
    .addArgument(components.choices(['store', 'scheduler', 'controllers'] satisfies LeaderRole[]))
    .option('--pause', 'pause the leader (SIGSTOP) until another replica has taken over, instead of killing it')
    .option('--rounds <number>', `number of times to kill or pause each leader, from 1 to ${maxRounds}`, parseRounds, 1)
    .addOption(new Option('-o, --output <format>', 'output format').choices(['json']))
    .addHelpText('after', help)
    .action(async (named: LeaderRole[], flags: ChaosFlags) =>
      (await import('./chaos.ts')).runChaos(named, flags, context),
    );
}

function parseRounds(text: string): number {
  if (/^[1-9]\d*$/.test(text) && Number(text) <= maxRounds) return Number(text);
  throw new InvalidArgumentError(`Give a number from 1 to ${maxRounds}.`);
}
