/** The flags of `flotilla why` and `flotilla simulate`. */
import type { Command } from 'commander';
import { chooseKubeconfig } from './choose-cluster.ts';
import { type KubeFlags, withKube } from './cluster-flags.ts';
import type { ProgramContext } from './program.ts';

export function addSchedulingCommands(program: Command, { screen, env, signal }: ProgramContext): void {
  const say = (line: string): void => screen.write(`${line}\n`);
  const load = () => import('./scheduling.ts');

  withKube(program.command('why <pod>'))
    .description('show for each node why a pod does not fit there, or which score the node gets')
    .option('--scheduler-config <file>', 'the KubeSchedulerConfiguration of the cluster’s scheduler')
    .action(async (named: string, flags: KubeFlags & { schedulerConfig?: string }) => {
      // `apply` and kubectl print a pod with its kind in front.
      const pod = named.replace(/^(?:pods?|po)\//u, '');
      const { whyPod } = await load();
      const kubeconfig = chooseKubeconfig({ ...flags, env });
      say(await whyPod({ kubeconfig, pod, namespace: flags.namespace, configFile: flags.schedulerConfig, signal }));
    });

  withKube(program.command('simulate'))
    .description('say where the pods of a manifest would go, and how many more like them fit')
    .requiredOption('-f, --filename <file>', 'manifest, or a directory of them; - is the standard input')
    .option(
      '--snapshot <file>',
      'instead of a cluster: what `kubectl get nodes,pods,pv,pvc,sc,limits,runtimeclasses -A -o yaml` printed',
    )
    .option('--scheduler-config <file>', 'the KubeSchedulerConfiguration of the cluster’s scheduler')
    .action(async (flags: KubeFlags & { filename: string; snapshot?: string; schedulerConfig?: string }) => {
      const { simulateManifest } = await load();
      const { filename, snapshot, schedulerConfig: configFile, namespace } = flags;
      const source = snapshot === undefined ? { kubeconfig: chooseKubeconfig({ ...flags, env }) } : { file: snapshot };
      say(await simulateManifest({ source, filename, namespace, configFile, signal }));
    });
}
