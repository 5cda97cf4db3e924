/**
 * Schedules test files from a single queue, longest first. Many files spend most of their time waiting, so the number
 * that run concurrently is not fixed. A file starts if its usual CPU use fits alongside that of the running files, or
 * if the machine is measured to be idle.
 */
import { cpus } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Times } from './times.ts';

export interface Job {
  readonly file: string;
  readonly usual: Times;
}

export interface Limits {
  readonly cores: number;
  readonly maxJobs: number;
}

const idleSampleMs = 400;
/**
 * If at least this fraction of a core was idle during the last sample, another file starts even though the estimated
 * CPU use says that the machine is full.
 */
const minIdleCores = 0.6;

/**
 * Returns true for test files that run whole clusters with real deadlines. At most one of them runs per core, and
 * lighter files use the remaining capacity.
 */
const isTimingSensitive = ({ file }: Job): boolean => /^test\/(e2e|chaos|guests|upgrade)\//.test(file);

/**
 * The test files that need about two cores for their test hosts, although their recorded CPU times do not show it. On a
 * small machine, nothing else runs at the same time as one of them.
 */
const twoCoreFiles = new Set([
  // With only one core, the leaders lose their leases before they can do any work.
  'test/chaos/cluster/chaos.long.test.ts',
  // This test checks how soon a dead node's pods move. On an overloaded machine, the controllers delay that on purpose.
  'test/e2e/machines/failover.long.test.ts',
]);
const needsTwoCores = ({ file }: Job): boolean => twoCoreFiles.has(file);

/**
 * Returns true for the test file that runs a cluster on five test hosts. It can run alongside one light test file. When
 * it ran alongside three, a pod eviction once took minutes.
 */
const needsMostOfTwoCores = ({ file }: Job): boolean => file === 'test/e2e/machines/cluster.test.ts';

/**
 * Returns the estimated number of cores that a test file uses. The minimum of 0.25 accounts for detached processes,
 * whose CPU time is not measured.
 */
function cpuShare(job: Job): number {
  const { cpuSeconds, wallSeconds } = job.usual;
  if (needsTwoCores(job)) return 2;
  return needsMostOfTwoCores(job) ? 1.5 : Math.min(1, Math.max(0.25, cpuSeconds / wallSeconds || 1));
}

/** Returns the job in `waiting` to start next, or undefined if none may start now. */
export function nextJob<J extends Job>(
  waiting: readonly J[],
  { running, idleCores, cores, maxJobs }: Limits & { readonly running: readonly Job[]; readonly idleCores: number },
): J | undefined {
  if (running.length >= maxJobs || (cores <= 2 && running.some(needsTwoCores))) return undefined;
  // Timing-sensitive files are limited to one per core. Allow one extra if no other files are waiting and a core is
  // idle.
  const extra = waiting.every(isTimingSensitive) && idleCores >= minIdleCores ? 1 : 0;
  const admitsSensitive = running.filter(isTimingSensitive).length < cores + extra;
  const job = waiting.find((job) => admitsSensitive || !isTimingSensitive(job));
  if (job === undefined) return undefined;
  const load = [...running, job].reduce((sum, job) => sum + cpuShare(job), 0);
  return running.length === 0 || load <= cores || idleCores >= minIdleCores ? job : undefined;
}

/** Measures for `idleSampleMs`, and returns the average number of idle cores during that time. */
async function sampleIdleCores(signal: AbortSignal): Promise<number> {
  const idleMs = (): number => cpus().reduce((sum, { times }) => sum + times.idle, 0);
  const [before, startMs] = [idleMs(), performance.now()];
  await sleep(idleSampleMs, undefined, { signal });
  return (idleMs() - before) / (performance.now() - startMs);
}

/** Calls `run` once for each job, and resolves when all have ended. */
export async function runQueue<J extends Job>(
  jobs: readonly J[],
  limits: Limits,
  run: (job: J) => Promise<void>,
): Promise<void> {
  const waiting = jobs.toSorted(
    (a, b) => Number(needsTwoCores(b)) - Number(needsTwoCores(a)) || b.usual.wallSeconds - a.usual.wallSeconds,
  );
  const running = new Map<J, Promise<unknown>>();
  let idleCores = 0;
  while (waiting.length > 0) {
    const job = nextJob(waiting, { ...limits, running: [...running.keys()], idleCores });
    if (job) {
      waiting.splice(waiting.indexOf(job), 1);
      running.set(
        job,
        run(job).then(() => running.delete(job)),
      );
      idleCores = 0;
      continue;
    }
    const sampling = new AbortController();
    const oneEnded = Promise.race(running.values()).then(() => 0);
    idleCores = await Promise.race([sampleIdleCores(sampling.signal), oneEnded]);
    sampling.abort();
  }
  await Promise.all(running.values());
}
