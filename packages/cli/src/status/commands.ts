/** The flags of `flotilla status`. */
import type { Command } from 'commander';
import type { ClusterChoice } from '../cluster-choice/choose-cluster.ts';
import { withNameArgument } from '../cluster-choice/cluster-flags.ts';
import type { ProgramContext } from '../terminal/context.ts';

export function addStatusCommand(program: Command, context: ProgramContext): void {
  const { screen, env } = context;
  withNameArgument(program.command('status'))
    .description('show what is wrong with a cluster, and its members, nodes and processes')
    .option(
      '--kubeconfig <file>',
      'show the cluster of this kubeconfig (default: the one on this machine, or that of $KUBECONFIG)',
    )
    .action(async (_name: unknown, choice: ClusterChoice & { kubeconfig?: string }) => {
      const { statusText } = await import('./status.ts');
      screen.write(`${await statusText({ ...choice, env }, context)}\n`);
    });
}
