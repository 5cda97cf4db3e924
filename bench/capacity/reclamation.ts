/**
 * Simulates resource reclamation in a cluster, using the usage trace. Every job runs as a production workload that
 * requests 1.15 × its peak usage, and is placed with first-fit-decreasing bin packing. An endless queue of batch tasks
 * fills the remaining capacity; each task replays six hours of one of the same jobs, with the same request. "Work" is
 * the total usage of the production jobs and of the batch tasks that finish. Evicted tasks contribute no work.
 */
import {
  type BatchPod,
  type NodeState,
  type PerResource,
  perResource,
  planNode,
  resourceNames,
  sumResources,
} from '@flotilla/capacity';
import { type Job, machine, sampleMs } from './trace.ts';

interface Sized {
  readonly job: Job;
  readonly request: PerResource;
}

interface Task extends Sized, BatchPod {
  readonly start: number;
}

const taskSamples = 72;

const fits = (all: readonly Sized[], within: PerResource): boolean => {
  const total = sumResources(all.map(({ request }) => request));
  return resourceNames.every((name) => total[name] <= within[name]);
};

export interface Cell {
  /** The capacity of a simulated node, as a multiple of one machine in the trace. */
  readonly nodeSize: number;
  /**
   * If true, batch tasks may also use capacity that production jobs have requested but do not use. If false, they get
   * only unrequested capacity.
   */
  readonly reclaims: boolean;
}

export function runCell(jobs: readonly Job[], { nodeSize, reclaims }: Cell) {
  const allocatable = perResource((name) => machine[name] * nodeSize);
  const sized = jobs.map((job) => ({
    job,
    request: perResource((name) => 1.15 * Math.max(...job.map((usage) => usage[name]))),
  }));
  const share = ({ request }: Sized): number =>
    Math.max(...resourceNames.map((name) => request[name] / allocatable[name]));
  const nodes: Sized[][] = [];
  for (const one of sized.toSorted((a, b) => share(b) - share(a))) {
    const node = nodes.find((others) => fits([...others, one], allocatable));
    if (node) node.push(one);
    else nodes.push([one]);
  }
  const results = nodes.map((production) => runNode(production, { queue: sized, allocatable, reclaims }));
  const finished = results.flatMap((result) => result.finished);
  const batchWork = finished.map(({ job, start }) => sumResources(job.slice(start, start + taskSamples)));
  return {
    nodes: nodes.length,
    work: sumResources([...jobs.map(sumResources), ...batchWork]),
    finished: finished.length,
    evicted: results.flatMap((result) => result.evicted).length,
  };
}

function runNode(
  production: readonly Sized[],
  {
    queue,
    allocatable,
    reclaims,
  }: { readonly queue: readonly Sized[]; readonly allocatable: PerResource; readonly reclaims: boolean },
) {
  const requested = sumResources(production.map(({ request }) => request));
  const unrequested = perResource((name) => allocatable[name] - requested[name]);
  const [finished, evicted]: [Task[], Task[]] = [[], []];
  let [batch, waiting] = [[] as Task[], queue];
  let state: NodeState | undefined;
  for (let now = 0; now < (queue[0]?.job.length ?? 0); now++) {
    const atMs = now * sampleMs;
    const ordinary = production.map(({ job, request }, i) => ({ uid: `${i}`, request, usage: job[now] }));
    const plan = planNode({ allocatable, ordinary, batch, atMs }, state);
    ({ state } = plan);
    const victims = plan.victims.map(({ pod }) => pod);
    const done = batch.filter((task) => !victims.includes(task) && now >= task.start + taskSamples);
    evicted.push(...victims);
    finished.push(...done);
    batch = batch.filter((task) => !victims.includes(task) && !done.includes(task));
    // Start the first waiting task that fits and move its job to the end of the queue. Repeat until no task fits.
    const next = () => waiting.find((one) => fits([...batch, one], reclaims ? plan.offer : unrequested));
    for (let one = next(); one; one = next()) {
      batch.push({ ...one, start: now, createdMs: atMs, priority: 0 });
      waiting = [...waiting.toSpliced(waiting.indexOf(one), 1), one];
    }
  }
  return { finished, evicted };
}
