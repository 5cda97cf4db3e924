/**
 * Defines the commands `flotilla down`, `list`, `kubeconfig`, `destroy` and `doctor`, with their flags. `flotilla up`
 * is defined in up-command.ts.
 */
import { type Command, Option } from 'commander';
import { type ClusterChoice, namedCluster } from '../cluster-choice/choose-cluster.ts';
import { withNameArgument, withNamedChoice, withState } from '../cluster-choice/cluster-flags.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { type TimeoutFlag, createPodWait, withPodTimeout } from '../terminal/pod-wait.ts';
import type { KubeconfigFlags } from './kubeconfig.ts';
import type { ListFlags } from './list.ts';

export function defineDown(command: Command, context: ProgramContext): void {
  const { screen } = context;
  withPodTimeout(withNameArgument(command))
    .option('--service', 'also remove the systemd unit or launchd agent that `up --service` installed')
    .action(async (_name: unknown, flags: ClusterChoice & TimeoutFlag & { service?: boolean }) => {
      const { removeService, runDown } = await import('./down.ts');
      const podWait = createPodWait(flags, context);
      if (flags.service === true) screen.write(`${await removeService(flags, podWait)}\n`);
      else screen.write(`cluster ${await runDown(flags, podWait)} is down\n`);
    });
}

export function defineList(command: Command, context: ProgramContext): void {
  const { screen } = context;
  withState(command)
    .addOption(new Option('-o, --output <format>', 'output format').choices(['json']))
    .action(async (flags: ListFlags) => screen.write(`${(await import('./list.ts')).listText(flags)}\n`));
}

export function defineKubeconfig(command: Command, context: ProgramContext): void {
  withNamedChoice(command)
    .option(
      '--merge [file]',
      "add the cluster's context to this file (default: $KUBECONFIG, or ~/.kube/config), and switch to that context",
    )
    .option('--keep-context', 'with --merge, do not switch the current context')
    .addOption(new Option('--path', "print the kubeconfig's path instead of its content").conflicts('merge'))
    .action(async (flags: KubeconfigFlags) => (await import('./kubeconfig.ts')).runKubeconfig(flags, context));
}

export function defineDestroy(command: Command, context: ProgramContext): void {
  const { screen } = context;
  withPodTimeout(withNameArgument(command))
    .option('-y, --yes', "do not ask for confirmation; a parent directory's cluster must also be named")
    .action(async (_name: unknown, flags: ClusterChoice & TimeoutFlag & { yes?: boolean }) => {
      const { runDestroy } = await import('./destroy.ts');
      const cluster = await runDestroy(
        { ...flags, name: namedCluster(flags), isPlaceNamed: command.getOptionValueSource('stateDir') === 'cli' },
        () => createPodWait(flags, context),
        context,
      );
      screen.write(`cluster ${cluster} is destroyed\n`);
    });
}

export function defineDoctor(command: Command, context: ProgramContext): void {
  command.action(async () => (await import('./doctor.ts')).runDoctor(context));
}
