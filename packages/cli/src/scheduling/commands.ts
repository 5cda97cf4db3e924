/** Defines the commands `flotilla why` and `flotilla simulate`, with their flags. */
import { OperatingError } from '@flotilla/base';
import { resolveSchedulerConfigFile } from '@flotilla/cluster';
import { type Command, Option } from 'commander';
import { chooseKubeconfig, findLocalSchedulerConfig } from '../cluster-choice/choose-cluster.ts';
import { type KubeFlags, withKube } from '../cluster-choice/cluster-flags.ts';
import type { ProgramContext } from '../terminal/context.ts';

interface SimulateFlags extends KubeFlags {
  readonly filename?: string;
  readonly compact?: true;
  readonly failures?: true;
  readonly snapshot?: string;
  readonly schedulerConfig?: string;
  readonly output: 'table' | 'picture' | 'json';
}

const schedulerConfig = (): Option =>
  new Option(
    '--scheduler-config <file>',
    "KubeSchedulerConfiguration file, or a built-in one: `packing` or `cell` (default: the local cluster's configuration)",
  ).argParser(resolveSchedulerConfigFile);

export function defineWhy(command: Command, { screen, env, signal }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);

  withKube(command.arguments('<pod>'))
    .addOption(schedulerConfig())
    .action(async (named: string, flags: KubeFlags & { schedulerConfig?: string }) => {
      // Accept a `pod/` prefix, because `flotilla apply` and kubectl print pod names with it.
      const pod = named.replace(/^(?:pods?|po)\//u, '');
      if (pod.includes('/'))
        throw new OperatingError('INVALID_OPTIONS', `${named} is not a pod: \`flotilla get pods\` lists them`);
      const { whyPod } = await import('./why.ts');
      const kubeconfig = chooseKubeconfig({ ...flags, env });
      const configFile = flags.schedulerConfig ?? findLocalSchedulerConfig(kubeconfig);
      say(await whyPod({ kubeconfig, pod, namespace: flags.namespace, configFile, signal }));
    });
}

export function defineSimulate(command: Command, { screen, env, signal }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);

  withKube(command)
    .option('-f, --filename <file>', 'manifest file or directory to apply in the simulation; - for standard input')
    .option('--compact', 'find the smallest number of nodes on which the workloads fit (default without -f)')
    .option('--failures', 'simulate the loss of each node and each zone (default without -f)')
    .option(
      '--snapshot <file>',
      'instead of a cluster, read a file with the output of `kubectl get nodes,ns,pods,rs,rc,sts,svc,pdb,pv,pvc,sc,csidrivers,csinodes,csistoragecapacities,pc,limits,runtimeclasses,deviceclasses,devicetaintrules,resourceslices,resourceclaims,resourceclaimtemplates,podgroups -A -o yaml`; leave out the kinds that your cluster does not serve',
    )
    .addOption(schedulerConfig())
    .addOption(
      new Option('-o, --output <format>', 'output format').choices(['table', 'picture', 'json']).default('table'),
    )
    .action(async (flags: SimulateFlags) => {
      const { simulationText } = await import('./simulate.ts');
      const { filename, snapshot, compact, failures, namespace, output } = flags;
      const source = snapshot === undefined ? { kubeconfig: chooseKubeconfig({ ...flags, env }) } : { file: snapshot };
      const configFile = flags.schedulerConfig ?? (source.kubeconfig && findLocalSchedulerConfig(source.kubeconfig));
      const asksAll = filename === undefined && !compact && !failures;
      const analyses = [
        ...(compact || asksAll ? (['compaction'] as const) : []),
        ...(failures || asksAll ? (['failures'] as const) : []),
      ];
      say(await simulationText({ source, filename, namespace, analyses, configFile, output, signal }));
    });
}
