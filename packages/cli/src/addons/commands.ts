/** Defines the `flotilla addons` command, with its subcommands and flags. */
import { addons } from '@flotilla/cluster';
import { Argument, type Command } from 'commander';
import { type ClusterChoice, chooseKubeconfig } from '../cluster-choice/choose-cluster.ts';
import { withChoice } from '../cluster-choice/cluster-flags.ts';
import type { ProgramContext } from '../terminal/context.ts';

type AddonsFlags = ClusterChoice & { readonly kubeconfig?: string };

export function defineAddons(parent: Command, { screen, env, signal, waits }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);
  const load = () => import('./addons.ts');
  const command = (name: string): Command =>
    withChoice(parent.command(name)).option(
      '--kubeconfig <file>',
      "an administrator's kubeconfig file (default: $KUBECONFIG, or the running cluster's kubeconfig)",
    );

  command('list')
    .description('list the add-ons, and whether each is enabled')
    .action(async (flags: AddonsFlags) => say(await (await load()).listAddons(chooseKubeconfig({ ...flags, env }))));
  for (const verb of ['enable', 'disable'] as const) {
    command(verb)
      .description(`${verb} add-ons on all machines of the cluster`)
      .addArgument(new Argument('<addons...>', 'names of add-ons').choices(addons.map(({ name }) => name)))
      .action(async (names: string[], flags: AddonsFlags) => {
        say(
          await (
            await load()
          ).setAddonsState(chooseKubeconfig({ ...flags, env }), names, `${verb}d`, { signal, waits }),
        );
      });
  }
}
