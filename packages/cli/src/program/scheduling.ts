/** The flags of `flotilla why` and `flotilla simulate`. */
import type { Command } from 'commander';
import { chooseKubeconfig } from '../commands/choose-cluster.ts';
import { type KubeFlags, withKube } from './cluster-flags.ts';
import type { ProgramContext } from '../commands/context.ts';

export function addSchedulingCommands(program: Command, { screen, env, signal }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);
  const load = () => import('../commands/scheduling.ts');

  withKube(program.command('why <pod>'))
    .description('explain the scheduling of a pod: the score of each node, or why the pod does not fit')
    .option('--scheduler-config <file>', 'the KubeSchedulerConfiguration of the cluster’s scheduler')
    .action(async (named: string, flags: KubeFlags & { schedulerConfig?: string }) => {
      // `apply` and kubectl print a pod with its kind in front.
      const pod = named.replace(/^(?:pods?|po)\//u, '');
      const { whyPod } = await load();
      const kubeconfig = chooseKubeconfig({ ...flags, env });
      say(await whyPod({ kubeconfig, pod, namespace: flags.namespace, configFile: flags.schedulerConfig, signal }));
    });

  withKube(program.command('simulate'))
    .description('show where the pods of a manifest would be scheduled, and how many more would fit')
    .requiredOption('-f, --filename <file>', 'manifest file or directory; - for standard input')
    .option(
      '--snapshot <file>',
      'use the output of `kubectl get nodes,pods,pv,pvc,sc,limits,runtimeclasses -A -o yaml` instead of a cluster',
    )
    .option('--scheduler-config <file>', 'the KubeSchedulerConfiguration of the cluster’s scheduler')
    .action(async (flags: KubeFlags & { filename: string; snapshot?: string; schedulerConfig?: string }) => {
      const { simulateManifest } = await load();
      const { filename, snapshot, schedulerConfig: configFile, namespace } = flags;
      const source = snapshot === undefined ? { kubeconfig: chooseKubeconfig({ ...flags, env }) } : { file: snapshot };
      say(await simulateManifest({ source, filename, namespace, configFile, signal }));
    });
}
