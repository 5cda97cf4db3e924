/** Defines the flags, shared by many commands, that select a cluster and its kubeconfig. */
import { type Command, Option } from 'commander';
import { OperatingError } from '@flotilla/base';
import { contextNamespace } from '@flotilla/base/kubeconfig';
import { resolveConfigFile } from '@flotilla/cluster';
import { sharedClusterBase, sharedClusterName } from '@flotilla/local-cluster';
import { type ClusterChoice, chooseKubeconfig, publishedKubeconfig } from './choose-cluster.ts';
import { nearestStateBase } from './project.ts';

export interface KubeFlags extends ClusterChoice {
  readonly kubeconfig?: string;
  readonly namespace: string;
}

/**
 * Returns a given `--state-dir` in a spelling that differs from the default. Only the value is passed on to the code
 * that chooses a cluster, which takes `nearestStateBase` to mean that the flag was not given.
 */
function distinguishFromDefault(directory: string): string {
  return directory === nearestStateBase ? `${directory}/` : directory;
}

export function withState(command: Command): Command {
  const option = new Option(
    '--state-dir <directory>',
    "directory with one subdirectory of state for each cluster, or a project's .flotilla directory to use that project's clusters",
  ).argParser(distinguishFromDefault);
  return command.addOption(
    option.default(nearestStateBase, 'the current project, whose state is in $XDG_STATE_HOME/flotilla'),
  );
}

/** Makes the name `shared` refer to the shared cluster in every directory, unless `--state-dir` is given. */
export function resolveSharedName(command: Command, name: unknown): void {
  if (name === sharedClusterName && command.getOptionValueSource('stateDir') === 'default')
    command.setOptionValue('stateDir', sharedClusterBase());
}

export function withChoice(command: Command): Command {
  return withState(command)
    .option('--config <file>', 'select the cluster by its config file', resolveConfigFile)
    .option('--cluster <name>', 'select the cluster by name (default: the running cluster)')
    .hook('preAction', () => resolveSharedName(command, command.getOptionValue('cluster')));
}

/**
 * Adds the flags that select a cluster, plus `--name` as an alias of `--cluster`, which matches `flotilla up --name`.
 */
export function withNamedChoice(command: Command): Command {
  const alias = new Option('--name <name>', 'the same as --cluster');
  alias.attributeName = () => 'cluster';
  return withChoice(command).addOption(alias);
}

/** Adds the flags that select a cluster, plus an optional argument for the cluster's name. */
export function withNameArgument(command: Command): Command {
  return withNamedChoice(command)
    .argument('[name]', 'name of the cluster; the same as --cluster')
    .hook('preAction', () => {
      const [name] = command.args;
      const { cluster = name } = command.opts<ClusterChoice>();
      if (name !== undefined && name !== cluster)
        throw new OperatingError('INVALID_OPTIONS', `name one cluster, not both ${name} and ${cluster}`);
      command.setOptionValue('cluster', cluster);
      resolveSharedName(command, cluster);
    });
}

export function withKube(command: Command): Command {
  return withChoice(command)
    .option('--kubeconfig <file>', "kubeconfig file (default: $KUBECONFIG, or the running cluster's kubeconfig)")
    .addOption(
      new Option('-n, --namespace <name>', 'namespace').default('default', "the namespace of the kubeconfig's context"),
    )
    .hook('preAction', useContextNamespace);
}

async function useContextNamespace(command: Command): Promise<void> {
  const flags = command.opts<KubeFlags>();
  if (command.getOptionValueSource('namespace') !== 'default' && flags.namespace !== '') return;
  try {
    const { file, context } = publishedKubeconfig(chooseKubeconfig({ ...flags, env: process.env }));
    const namespace = await contextNamespace(file, context);
    command.setOptionValue('namespace', namespace ?? 'default');
  } catch (error) {
    // Ignore the failure to find a kubeconfig here. If the command needs a cluster, it reports the same error later.
    if (!(error instanceof OperatingError)) throw error;
  }
}
