/**
 * Compares our scheduler with kube-scheduler on the main workloads of scheduler_perf, on a fresh cluster each time. Our
 * scheduler always uses our API server. kube-scheduler is measured twice: with our API server, which compares the
 * schedulers alone, and with kube-apiserver on etcd.
 */
import { withScope } from '#support/scope.js';
import { type Server, measure, resized } from '../scheduler/run.ts';
import { workloads } from '../scheduler/workloads.ts';
import { type Quantity, type Row, type Turn, atLeast } from './row.ts';

const classic = ['SchedulingBasic', 'TopologySpreading', 'SchedulingPodAffinity', 'SchedulingPodAntiAffinity'];
/** One or more workloads of each further family. */
const further = [
  'SchedulingCSIPVs',
  'Unschedulable',
  'HostPortConflict',
  'SchedulingWithResourceClaimTemplate',
  'DeviceTaintToleration',
  'ExtendedResource',
  'FirstAvailable',
  'Partitionable',
  'ConsumableCapacity',
  'GangScheduling',
  'BasicScheduling',
  'TopologyAwareScheduling',
  'GangPreemptionBasic',
];
/** The families in which pods wait in the queue: for a gate, an event or their victims. */
const waiting = [
  'SchedulingWhileGated',
  'SchedulingGatedPodsWithPodAffinityImpactForThroughput',
  'EventHandlingPodDelete',
  'EventHandlingPodUpdate',
  'EventHandlingPodAdd',
  'EventHandlingNodeAdd',
  'EventHandlingNodeUpdate',
  'PreemptionBasic',
];
const wanted = process.env['WORKLOADS']?.split(/[\s,]+/u);

const buildQuantities = (names: readonly string[], rate: Pick<Quantity, 'goal'>): Row['quantities'] =>
  Object.fromEntries(
    names.flatMap((name) => [
      [name, { title: `${name}: pods a second`, ...rate }],
      [`${name} CPU`, { title: `${name}: the scheduler's CPU time for a pod, ms` }],
    ]),
  );

async function runWorkloads(
  { side, sample, scale, limitSeconds = 20, say }: Turn,
  server: Server,
  names: readonly string[],
): Promise<void> {
  for (const whole of workloads.filter(({ name }) => names.includes(name) && (wanted?.includes(name) ?? true))) {
    const workload = resized(whole, scale);
    const { name, measured } = workload;
    const { bound, scheduled, cpuMicros } = await withScope((scope) =>
      measure(scope, workload, { side, server, limitSeconds }),
    );
    Object.assign(sample.figures, { [name]: scheduled, [`${name} CPU`]: cpuMicros / 1000 });
    if (bound < measured.count) sample.problems.push(`out of time: ${name}, ${bound} of ${measured.count} pods`);
    say(`${name}: ${scheduled.toFixed(0)} pods a second`);
  }
}

export const scheduler: Row = {
  runs: 1,
  peer: 'kube-scheduler on our API server',
  quantities: buildQuantities(classic, { goal: atLeast(5, 'ratio') }),
  run: (turn) => runWorkloads(turn, 'flotilla', classic),
};

const familiesRow = (names: readonly string[]): Row => ({
  runs: 1,
  peer: 'kube-scheduler on our API server',
  quantities: buildQuantities(names, { goal: atLeast(2, 'ratio') }),
  run: (turn) => runWorkloads(turn, 'flotilla', names),
});

export const schedulerFamilies = familiesRow(further);
export const schedulerQueue = familiesRow(waiting);

export const schedulerWithApiServer: Row = {
  runs: 1,
  peer: 'kube-scheduler on kube-apiserver',
  quantities: buildQuantities(classic, {}),
  run: (turn) => runWorkloads(turn, turn.side.node === undefined ? 'kube-apiserver' : 'flotilla', classic),
};
