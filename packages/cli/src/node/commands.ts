/** Defines the `flotilla node` command, with its subcommands and flags. */
import type { Command } from 'commander';
import type { ClusterChoice } from '../cluster-choice/choose-cluster.ts';
import type { ProgramContext } from '../terminal/context.ts';
import type { RemoveFlags, StateFlags } from '../machine/machine.ts';
import type { AddFlags } from './node.ts';
import { type TimeoutFlag, withPodTimeout } from '../terminal/pod-wait.ts';
import { withChoice } from '../cluster-choice/cluster-flags.ts';
import { withMachineState } from '../machine/commands.ts';

const load = () => import('./node.ts');

export function defineNode(node: Command, context: ProgramContext): void {
  const gather = (value: string, before: readonly string[] = []) => [...before, ...value.split(',')];
  withChoice(node.command('add [name]'))
    .description('add a node to a running local cluster')
    .option('--label <key=value>', 'label for the new node; may be repeated', gather)
    .option('--taint <key=value:effect>', 'taint for the new node; may be repeated', gather)
    .action(async (name: string | undefined, flags: AddFlags) => (await load()).add(name, flags, context));
  withPodTimeout(withChoice(node.command('stop <name>')))
    .description('stop a node of a local cluster without draining it, as if its machine were shut down')
    .action(async (name: string, flags: ClusterChoice & TimeoutFlag) => (await load()).stop(name, flags, context));
  withChoice(node.command('start <name>'))
    .description('start a stopped node again')
    .action(async (name: string, choice: ClusterChoice) => (await load()).start(name, choice, context));
  withChoice(node.command('remove <name>'))
    .alias('delete')
    .description(
      'remove a node of a local cluster, or a node whose machine no longer exists, along with its store member, key and pods',
    )
    .option(
      '--kubeconfig <file>',
      "an administrator's kubeconfig file; with it, a worker can be removed from any machine",
    )
    .option('--force', 'do not drain the node, even if it is still Ready')
    .option(
      '-y, --yes',
      'do not ask for confirmation if the node has the data of PersistentVolumeClaims, emptyDir volumes, or pods without a controller',
    )
    .action(async (name: string, flags: RemoveFlags) =>
      (await import('../machine/machine.ts')).removeNode(name, flags, context),
    );
  withMachineState(node.command('rotate-key'))
    .description('replace the WireGuard key of this server or worker, without ending a connection')
    .action(async (flags: StateFlags) => (await import('../machine/machine.ts')).rotateKey(flags, context));
}
