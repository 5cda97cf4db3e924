/** Defines the benchmarks that create many Deployments at once and measure the time until all their pods are Ready. */
import { setTimeout as sleep } from 'node:timers/promises';
import { deployments } from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import { withScope } from '#support/scope.js';
import { pssAloneMiB } from '../proc.ts';
import { numbered } from '../scheduler/copies.ts';
import { type ControlPlane, startControlPlane, startFlotilla } from './control-planes.ts';
import { type Row, type Sample, type Turn, atLeast, atMost, reach, secondsSince } from './row.ts';
import { type Process, type Usage, startMeter } from './usage.ts';
import {
  callAll,
  connect,
  createEventCounter,
  buildDeployment,
  followReadyPods,
  simulateNodes,
  withRetries,
} from './workloads.ts';

const common = {
  ready: { title: 'Ready pods' },
  rate: { title: 'pods a second' },
  cpu: { title: 'CPU time for a pod until the last Event is written, ms' },
  memory: { title: 'memory when the pods are Ready, or after the last Event if that is more, MiB' },
  events: { title: 'Events written' },
  lateEvents: { title: 'Events written after the pods were Ready' },
  lostEvents: { title: 'Events dropped', goal: atMost(0) },
  retries: { title: 'creates that the client retried' },
};
type Common = keyof typeof common;

type Size = Readonly<Record<'nodes' | 'count' | 'replicas' | 'seconds', number>>;

interface Outcome {
  readonly processes: readonly Process[];
  /**
   * For each Deployment, in creation order, the time at which it became Ready, as a fraction of the total rollout time.
   * Undefined if some pods did not become Ready in time.
   */
  readonly readyAfter: readonly number[] | undefined;
}

async function rollOut(turn: Turn<Common>, size: Size, given?: ControlPlane): Promise<Outcome> {
  const { nodes, count, replicas, seconds } = size;
  const { scope, side, sample, scaled } = turn;
  const plane = given ?? (await startControlPlane(scope, side));
  const api = await connect(scope, plane);
  const { count: ready, byWorkload } = followReadyPods(scope, api, [deployments]);
  const simulator = simulateNodes(turn, api, plane);
  await simulator.growTo(scaled(nodes));

  const names = numbered('load', scaled(count));
  const processes = [...plane.processes(), simulator.process()];
  const countEvents = createEventCounter(scope, plane);
  const eventsBefore = await countEvents();
  const [meter, startMs] = [startMeter(processes), performance.now()];
  const create = (name: string): Promise<void> =>
    withRetries(turn, () =>
      api.resource(deployments).create(buildDeployment({ namespace: 'default', name }, replicas)),
    );
  callAll(names, create).catch((error: unknown) => sample.problems.push(`a create failed: ${errorMessageOf(error)}`));
  const awaited = { what: 'pods are Ready', count: ready, total: names.length * replicas };
  const isDone = await reach(turn, { ...awaited, seconds: turn.limitSeconds ?? seconds });
  const readySeconds = secondsSince(startMs);
  const readMemory = (): number => pssAloneMiB(plane.processes().map(({ pid }) => pid));
  const atReady = { pods: ready(), usage: meter(), events: await countEvents(), memory: readMemory() };
  const { events, usage } = isDone ? await untilEventsEnd(atReady, { countEvents, meter }) : atReady;
  sample.usage['rollout'] = usage.processes;
  Object.assign(sample.figures, {
    ready: atReady.pods,
    rate: atReady.pods / readySeconds,
    cpu: (1000 * usage.cpuSeconds) / atReady.pods,
    memory: Math.max(atReady.memory, readMemory()),
    events: events - eventsBefore,
    lateEvents: events - atReady.events,
    ...(isDone && { lostEvents: Math.max(0, names.length * eventsOfRollout(replicas) - (events - eventsBefore)) }),
  });
  const shareOf = (name: string): number =>
    ((byWorkload.get(`default/${name}`)?.sinceMs ?? NaN) - startMs) / (1000 * readySeconds);
  return { processes, readyAfter: isDone ? names.map(shareOf) : undefined };
}

/**
 * Returns the number of Event objects that one Deployment's rollout creates: one ScalingReplicaSet, and one Scheduled
 * and one SuccessfulCreate per pod. The tenth and later SuccessfulCreate Events are combined into one object.
 */
const eventsOfRollout = (replicas: number): number => 1 + replicas + Math.min(replicas, 10);

interface EventProgress {
  readonly events: number;
  readonly usage: Usage;
}

/**
 * Waits until no Event has been written for 5 s, which is longer than an event recorder pauses between writes.
 * @returns the number of Events and the resource usage at the moment when that number last grew, so that the final wait
 *   is not measured
 */
async function untilEventsEnd(
  first: EventProgress,
  { countEvents, meter }: { readonly countEvents: () => Promise<number>; readonly meter: () => Usage },
): Promise<EventProgress> {
  let last = first;
  for (let grewMs = performance.now(); secondsSince(grewMs) < 5;) {
    await sleep(500);
    const events = await countEvents();
    if (events > last.events) [last, grewMs] = [{ events, usage: meter() }, performance.now()];
  }
  return last;
}

export const rollout: Row<Common> = {
  runs: 3,
  peer: 'Kubernetes',
  quantities: {
    ...common,
    rate: { ...common.rate, goal: atLeast(3, 'ratio') },
    cpu: { ...common.cpu, goal: atMost(0.25, 'ratio') },
    memory: { ...common.memory, goal: atMost(0.5, 'ratio') },
  },
  run: async (turn) => void (await rollOut(turn, { nodes: 100, count: 200, replicas: 15, seconds: 120 })),
};

export const large: Row<Common | 'rest'> = {
  runs: 1,
  peer: 'Kubernetes',
  quantities: {
    ...common,
    rate: { ...common.rate, goal: atLeast(450) },
    rest: { title: 'CPU at rest, % of a core', goal: atMost(25) },
  },
  async run(turn) {
    const { processes, readyAfter } = await rollOut(turn, { nodes: 5_000, count: 2_000, replicas: 15, seconds: 200 });
    if (!readyAfter) return;
    // Measure the idle cluster for 20 s, during which each node renews its Lease twice.
    const meter = startMeter(processes);
    await sleep(20_000);
    const usage = meter();
    turn.sample.usage['20 s at rest'] = usage.processes;
    turn.sample.figures.rest = (100 * usage.cpuSeconds) / usage.seconds;
  },
};

export const burst: Row<Common | 'share' | 'early'> = {
  runs: 1,
  peer: undefined,
  quantities: {
    ...common,
    ready: { ...common.ready, goal: atLeast(150_000) },
    share: { title: 'rate ÷ that of the row `large`', goal: atLeast(0.5) },
    early: { title: 'share of the time until the first tenth is Ready', goal: atMost(0.25) },
  },
  async run(turn) {
    const { figures } = turn.sample;
    // The time limit of 667 s is how long 150,000 pods take at 225 pods per second, which is half of the goal of the
    // `large` benchmark.
    const { readyAfter } = await rollOut(turn, { nodes: 5_000, count: 5_000, replicas: 30, seconds: 667 });
    figures.share = (figures.rate ?? NaN) / (turn.earlier('large', 'rate') ?? NaN);
    if (readyAfter) figures.early = Math.max(...readyAfter.slice(0, Math.ceil(readyAfter.length / 10)));
  },
};

/** Rolls out the same pods with an API server of one process and of four, to find what bounds the rate on many cores. */
export const apiProcesses: Row<'single' | 'total' | 'busiest' | 'growth' | 'projected'> = {
  runs: 5,
  peer: undefined,
  quantities: {
    single: { title: 'one process: its CPU time for a pod, ms' },
    total: { title: "one process: the control plane's CPU time for a pod, ms" },
    busiest: { title: "four: the control plane's busiest process ÷ the one API server", goal: atMost(0.4) },
    growth: { title: "four: the control plane's CPU time ÷ that with one", goal: atMost(1.5) },
    projected: { title: 'four: pods a second if each process had a core' },
  },
  async run(turn) {
    const msPerPod = (count: number): Promise<readonly number[]> =>
      withScope(async (scope) => {
        const sample: Sample<Common> = { ...turn.sample, figures: {}, usage: {} };
        const plane = await startFlotilla(scope, { node: turn.side.node ?? process.execPath, apiProcesses: count });
        await rollOut({ ...turn, scope, sample }, { nodes: 500, count: 500, replicas: 20, seconds: 120 }, plane);
        const usage = (turn.sample.usage[`${count} processes`] = sample.usage['rollout'] ?? []);
        return usage.flatMap(({ isLoad, cpuSeconds }) =>
          isLoad ? [] : (1000 * cpuSeconds) / (sample.figures.ready ?? NaN),
        );
      });
    const [one, four] = [await msPerPod(1), await msPerPod(4)];
    const sum = (values: readonly number[]): number => values.reduce((a, b) => a + b, 0);
    const [single, busiest] = [Math.max(...one), Math.max(...four)];
    Object.assign(turn.sample.figures, {
      single,
      total: sum(one),
      busiest: busiest / single,
      growth: sum(four) / sum(one),
      projected: 1000 / busiest,
    });
  },
};
