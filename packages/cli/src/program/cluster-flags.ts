/** The flags that choose a cluster, and the credential for it. */
import type { Command } from 'commander';
import { configFileOf, defaultStateBase } from '@flotilla/cluster';
import type { ClusterChoice } from '../commands/choose-cluster.ts';

export interface KubeFlags extends ClusterChoice {
  readonly kubeconfig?: string;
  readonly namespace: string;
}

export function withState(command: Command): Command {
  return command.option('--state-dir <directory>', 'directory for cluster state', defaultStateBase);
}

export function withChoice(command: Command): Command {
  return withState(command)
    .option('--config <file>', 'select the cluster by its config', configFileOf)
    .option('--cluster <name>', 'select the cluster by name (default: the running cluster)');
}

export function withKube(command: Command): Command {
  return withChoice(command)
    .option('--kubeconfig <file>', 'kubeconfig file (default: $KUBECONFIG, or that of the running cluster)')
    .option('-n, --namespace <name>', 'namespace', 'default');
}
