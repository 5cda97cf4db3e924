/**
 * Starts Flotilla's scheduler or kube-scheduler as a separate process, for a benchmark cluster that was started without
 * a scheduler.
 */
import { until } from '@flotilla/base/test/support/until';
import { type Teardown, flotillaCommand } from '#support/cluster.js';
import { kubernetesProgram } from '#support/programs.js';
import { type Program, type Side, bestComponentFlags, startProgram } from '../kubernetes/control-planes.ts';

export interface SchedulerProcess extends Program {
  /**
   * The `performance.now()` time at which the scheduler logged that it had become leader. Both schedulers log this
   * after their initial lists.
   */
  readonly leadsMs: number;
  /** Fetches the value of a metric from the scheduler's `/metrics`. Always returns NaN for kube-scheduler. */
  metric(name: string): Promise<number>;
}

/** Starts the scheduler process and resolves once it has become leader. */
export async function startScheduler(
  scope: Teardown,
  kubeconfigPath: string,
  { node }: Side,
  { hasGroups = false } = {},
): Promise<SchedulerProcess> {
  const kubeconfig = `--kubeconfig=${kubeconfigPath}`;
  const gates = hasGroups ? ['--feature-gates=GenericWorkload=true,TopologyAwareWorkloadScheduling=true'] : [];
  const command =
    node === undefined
      ? [kubernetesProgram('kube-scheduler'), kubeconfig, '--secure-port=0', ...bestComponentFlags, ...gates]
      : [node, flotillaCommand, 'scheduler', kubeconfig, '--health-address=127.0.0.1:0'];
  let leadsMs = 0;
  let port: string | undefined;
  const program = startProgram(scope, command, (log) => {
    if (/"msg":"leading"|successfully acquired lease/i.test(log)) leadsMs ||= performance.now();
    port ??= /"port":(\d+)/.exec(log)?.[1];
  });
  await until('the scheduler leads', () => (program.assertRunning(), leadsMs > 0), { pauseMs: 5 });
  return {
    ...program,
    leadsMs,
    async metric(name) {
      if (port === undefined) return NaN;
      const lines = (await (await fetch(`http://127.0.0.1:${port}/metrics`)).text()).split('\n');
      return Number(lines.find((line) => line.startsWith(`${name} `))?.slice(name.length));
    },
  };
}
