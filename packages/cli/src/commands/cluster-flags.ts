/** The flags that choose a cluster, and the credential for it. */
import type { Command } from 'commander';
import { configFileOf, defaultStateBase } from '@flotilla/cluster';
import type { ClusterChoice } from './choose-cluster.ts';

export interface KubeFlags extends ClusterChoice {
  readonly kubeconfig?: string;
  readonly namespace: string;
}

export function withState(command: Command): Command {
  return command.option('--state-dir <directory>', 'where clusters keep their state', defaultStateBase);
}

export function withChoice(command: Command): Command {
  return withState(command)
    .option('--config <file>', 'the cluster of this config', configFileOf)
    .option('--cluster <name>', 'the cluster of this name (default: the one that is up)');
}

export function withKube(command: Command): Command {
  return withChoice(command)
    .option('--kubeconfig <file>', 'credential to use (default: $KUBECONFIG, or that of the cluster that is up)')
    .option('-n, --namespace <name>', 'namespace', 'default');
}
