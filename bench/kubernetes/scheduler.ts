/** Our scheduler and kube-scheduler on the main workloads of scheduler_perf. Both use our API server, on a fresh cluster each time. */
import { withScope } from '#e2e/support/scope.js';
import { measure, resized } from '../scheduler/run.ts';
import { workloads } from '../scheduler/workloads.ts';
import { type Row, atLeast } from './row.ts';

const names = ['SchedulingBasic', 'TopologySpreading', 'SchedulingPodAffinity', 'SchedulingPodAntiAffinity'];

export const scheduler: Row = {
  runs: 1,
  hasPeer: true,
  quantities: Object.fromEntries(
    names.flatMap((name) => [
      [name, { title: `${name}: pods a second`, goal: atLeast(5, 'ratio') }],
      [`${name} CPU`, { title: `${name}: the scheduler's CPU time for a pod, ms` }],
    ]),
  ),
  async run({ side, sample, scale, limitSeconds = 20, say }) {
    for (const whole of workloads.filter(({ name }) => names.includes(name))) {
      const workload = resized(whole, scale);
      const { name, measured } = workload;
      const { bound, scheduled, cpuMicros } = await withScope((scope) =>
        measure(scope, workload, { side, limitSeconds }),
      );
      Object.assign(sample.figures, { [name]: scheduled, [`${name} CPU`]: cpuMicros / 1000 });
      if (bound < measured.count) sample.problems.push(`out of time: ${name}, ${bound} of ${measured.count} pods`);
      say(`${name}: ${scheduled.toFixed(0)} pods a second`);
    }
  },
};
