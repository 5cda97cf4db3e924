/** Defines the `flotilla clusters` command, with its subcommands and flags. */
import type { Command } from 'commander';
import { chooseKubeconfig } from '../cluster-choice/choose-cluster.ts';
import type { InviteFlags, JoinFlags, LeaveFlags, Session } from './clusters.ts';
import type { ProgramContext } from '../terminal/context.ts';
import { type KubeFlags, withChoice } from '../cluster-choice/cluster-flags.ts';

const example = `
Example:
  parent$ flotilla clusters invite
  child$  flotilla clusters join STRING --name shop-7 --label region=north
  parent$ flotilla clusters kubeconfig shop-7 > shop-7.json
  parent$ kubectl --kubeconfig shop-7.json get nodes`;

export function defineClusters(clusters: Command, { screen, env, signal, waits }: ProgramContext): void {
  const load = () => import('./clusters.ts');
  const run = async (
    flags: KubeFlags,
    use: (commands: Awaited<ReturnType<typeof load>>, session: Session) => Promise<void>,
  ) => {
    const commands = await load();
    const context = {
      kubeconfig: chooseKubeconfig({ ...flags, env }),
      signal,
      waits,
      say: (line: string) => screen.write(`${line}\n`),
    };
    await commands.withSession(context, (session) => use(commands, session));
  };
  const gather = (value: string, before: readonly string[] = []): readonly string[] => [...before, value];
  clusters.addHelpText('after', example);
  const command = (usage: string, description: string): Command =>
    withChoice(clusters.command(usage).description(description)).option(
      '--kubeconfig <file>',
      "kubeconfig file (default: $KUBECONFIG, or the running cluster's kubeconfig)",
    );

  clusters.commandsGroup('In the parent:');
  command('invite', 'enable the multicluster add-on, and print the command that joins a child cluster to this one')
    .option('--ttl <duration>', 'time until the invitation expires', '1h')
    .option(
      '--server <host:port>',
      "address at which child clusters reach this cluster's API; may be repeated (default: all API servers)",
      gather,
    )
    .action((flags: KubeFlags & InviteFlags) => run(flags, ({ invite }, session) => invite(session, flags)));
  command('list', 'list the child clusters').action((flags: KubeFlags) =>
    run(flags, ({ list }, session) => list(session)),
  );
  command(
    'kubeconfig <name>',
    'print a kubeconfig that accesses a child cluster through the parent, using your credentials',
  ).action((name: string, flags: KubeFlags) =>
    run(flags, ({ printKubeconfig }, session) => printKubeconfig(session, name)),
  );
  const manifestVerbs = [
    [
      'apply',
      'store objects as templates for the child clusters; Subscriptions, overrides and charts are applied unchanged',
    ],
    ['delete', 'delete objects that `clusters apply` has stored'],
  ] as const;
  for (const [verb, description] of manifestVerbs) {
    command(verb, description)
      .requiredOption(
        '-f, --filename <file>',
        'manifest file or directory; - for standard input; may be repeated',
        gather,
      )
      .option('-n, --namespace <name>', 'namespace for objects that do not specify one', 'default')
      .action((flags: KubeFlags & { filename: readonly string[] }) =>
        run(flags, ({ applyOrDeleteManifests }, session) => applyOrDeleteManifests(session, verb, flags)),
      );
  }
  command('remove <name>', 'remove a child cluster and revoke its credential; its workloads keep running').action(
    (name: string, flags: KubeFlags) => run(flags, ({ remove }, session) => remove(session, name)),
  );

  clusters.commandsGroup('In a child:');
  command('join <invitation>', 'join a parent cluster, which can then deploy anything to this cluster')
    .requiredOption(
      '--name <name>',
      "this cluster's name in the parent: up to 30 lowercase letters, digits and hyphens",
    )
    .option('--label <key=value>', 'label by which Subscriptions select this cluster; may be repeated', gather)
    .option(
      '--admin-role <name>',
      "ClusterRole that the parent's administrators get in this cluster, or `none`",
      'cluster-admin',
    )
    .option('--id <uuid>', "this cluster's ID, for manifests that refer to a fixed ID (default: random)")
    .option(
      '--parent-namespace <name>',
      "this cluster's namespace in the parent, for manifests that refer to a fixed one",
    )
    .action((invitation: string, flags: KubeFlags & JoinFlags) =>
      run(flags, ({ join }, session) => join(session, invitation, flags)),
    );
  command('agent', 'run the agent of a child that is not a Flotilla cluster, until Ctrl-C').action((flags: KubeFlags) =>
    run(flags, ({ agent }, session) => agent(session)),
  );
  command('leave', 'leave the parent cluster; the workloads that it deployed keep running')
    .option('--remove-work', 'also delete everything that the parent has deployed')
    .option('--force', "leave without notifying the parent; use this if the parent can't be reached")
    .action((flags: KubeFlags & LeaveFlags) => run(flags, ({ leave }, session) => leave(session, flags)));
}
