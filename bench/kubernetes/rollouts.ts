/** The rows in which many Deployments are created at once, timed until all their pods are Ready. */
import { setTimeout as sleep } from 'node:timers/promises';
import { deployments } from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import { pssAloneMiB } from '../proc.ts';
import { numbered } from '../scheduler/copies.ts';
import { type ControlPlane, startControlPlane } from './control-planes.ts';
import { type Row, type Turn, atLeast, atMost, reach } from './row.ts';
import { type Process, startMeter } from './usage.ts';
import {
  callAll,
  connect,
  countEvents,
  buildDeployment,
  followReadyPods,
  simulateNodes,
  withRetries,
} from './workloads.ts';

const common = {
  ready: { title: 'Ready pods' },
  rate: { title: 'pods a second' },
  cpu: { title: 'CPU time for a pod, ms' },
  memory: { title: 'memory at the end, MiB' },
  events: { title: 'Events written' },
  allEvents: { title: 'Events written, with those that were still queued' },
  allCpu: { title: 'CPU time for a pod until the last of these, ms' },
  retries: { title: 'creates that the client retried' },
};
type Common = keyof typeof common;

type Size = Readonly<Record<'nodes' | 'count' | 'replicas' | 'seconds', number>>;

interface Outcome {
  readonly processes: readonly Process[];
  /** For each Deployment in order, the share of the whole time after which it was Ready. Undefined unless all are. */
  readonly readyAfter: readonly number[] | undefined;
}

async function rollOut(turn: Turn<Common>, { nodes, count, replicas, seconds }: Size): Promise<Outcome> {
  const { scope, side, sample, scaled } = turn;
  const plane = await startControlPlane(scope, side);
  const api = await connect(scope, plane);
  const { count: ready, byWorkload } = followReadyPods(scope, api, [deployments]);
  const simulator = simulateNodes(turn, api, plane);
  await simulator.growTo(scaled(nodes));

  const names = numbered('load', scaled(count));
  const processes = [...plane.processes(), simulator.process()];
  const [meter, startMs] = [startMeter(processes), performance.now()];
  const create = (name: string): Promise<void> =>
    withRetries(turn, () =>
      api.resource(deployments).create(buildDeployment({ namespace: 'default', name }, replicas)),
    );
  callAll(names, create).catch((error: unknown) => sample.problems.push(`a create failed: ${errorMessageOf(error)}`));
  const awaited = { what: 'pods are Ready', count: ready, total: names.length * replicas };
  const isDone = await reach(turn, { ...awaited, seconds: turn.limitSeconds ?? seconds });
  Object.assign(sample.figures, { ready: ready(), rate: (1000 * ready()) / (performance.now() - startMs) });
  const usage = meter();
  sample.usage['rollout'] = usage.processes;
  sample.figures.cpu = (1000 * usage.cpuSeconds) / ready();
  sample.figures.memory = pssAloneMiB(plane.processes().map(({ pid }) => pid));
  sample.figures.events = await countEvents(plane);
  if (isDone) {
    sample.figures.allEvents = await untilEventsEnd(plane, sample.figures.events);
    sample.figures.allCpu = (1000 * meter().cpuSeconds) / ready();
  }
  const shareOf = (name: string): number =>
    ((byWorkload.get(`default/${name}`)?.sinceMs ?? NaN) - startMs) / (1000 * usage.seconds);
  return { processes, readyAfter: isDone ? names.map(shareOf) : undefined };
}

/** Returns the number of Events, once it has not grown for longer than a recorder pauses. */
async function untilEventsEnd(plane: ControlPlane, before: number): Promise<number> {
  await sleep(4_000);
  const count = await countEvents(plane);
  return count > before ? untilEventsEnd(plane, count) : count;
}

export const rollout: Row<Common> = {
  runs: 3,
  hasPeer: true,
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
  hasPeer: true,
  quantities: {
    ...common,
    rate: { ...common.rate, goal: atLeast(450) },
    rest: { title: 'CPU at rest, % of a core', goal: atMost(25) },
  },
  async run(turn) {
    const { processes, readyAfter } = await rollOut(turn, { nodes: 5_000, count: 2_000, replicas: 15, seconds: 200 });
    if (!readyAfter) return;
    // Each node renews its lease twice.
    const meter = startMeter(processes);
    await sleep(20_000);
    const usage = meter();
    turn.sample.usage['20 s at rest'] = usage.processes;
    turn.sample.figures.rest = (100 * usage.cpuSeconds) / usage.seconds;
  },
};

export const burst: Row<Common | 'share' | 'early'> = {
  runs: 1,
  hasPeer: false,
  quantities: {
    ...common,
    ready: { ...common.ready, goal: atLeast(150_000) },
    share: { title: 'rate ÷ that of the row `large`', goal: atLeast(0.5) },
    early: { title: 'share of the time until the first tenth is Ready', goal: atMost(0.25) },
  },
  async run(turn) {
    const { figures } = turn.sample;
    // The limit is what half of 450 pods a second allows.
    const { readyAfter } = await rollOut(turn, { nodes: 5_000, count: 5_000, replicas: 30, seconds: 667 });
    figures.share = (figures.rate ?? NaN) / (turn.earlier('large', 'rate') ?? NaN);
    if (readyAfter) figures.early = Math.max(...readyAfter.slice(0, Math.ceil(readyAfter.length / 10)));
  },
};
