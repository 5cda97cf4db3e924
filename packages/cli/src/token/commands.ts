/** Defines the `flotilla token` command, with its subcommands and flags. */
import { type Command, Option } from 'commander';
import { type ClusterChoice, chooseKubeconfig } from '../cluster-choice/choose-cluster.ts';
import { withState } from '../cluster-choice/cluster-flags.ts';
import type { ProgramContext } from '../terminal/context.ts';

interface TokenFlags extends ClusterChoice {
  readonly kubeconfig?: string;
}

export function defineToken(token: Command, { screen, env, signal, waits }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);
  const load = () => import('./token.ts');
  const command = (name: string): Command =>
    withState(token.command(name)).option(
      '--kubeconfig <file>',
      "an administrator's kubeconfig file (default: $KUBECONFIG, or this server's kubeconfig)",
    );

  command('create')
    .description('create a token, and print the join string for `flotilla join`')
    .addOption(
      new Option('--role <role>', 'role of the joining machine').choices(['worker', 'server']).default('worker'),
    )
    .option('--ttl <duration>', 'time until the token expires (default: 24h for workers, 15m for a server)')
    .action(async (flags: TokenFlags & { role: 'server' | 'worker'; ttl?: string }) => {
      say(await (await load()).create(chooseKubeconfig({ ...flags, env }), { ...flags, signal, waits }));
    });
  command('list')
    .description('list the tokens that have not expired')
    .action(async (flags: TokenFlags) => say(await (await load()).list(chooseKubeconfig({ ...flags, env }))));
  command('revoke <token>')
    .alias('delete')
    .description(
      'revoke a token, given by its ID or its join string; machines that have already joined are not affected',
    )
    .action(async (named: string, flags: TokenFlags) => {
      say(await (await load()).revoke(chooseKubeconfig({ ...flags, env }), named));
    });
}
