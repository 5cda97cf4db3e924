/**
 * Runs one job on each core. Many tests spend most of their time waiting, so further jobs start while the machine is
 * measured to be idle, up to three for each core.
 */
import { cpus, getPriority } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { recordedSeconds } from './cpu-time.ts';
import type { Job } from './jobs.ts';
import { isLong } from './suites.ts';

const idleSampleMs = 400;
const minIdleCores = 0.5;
/** The consecutive idle samples that show that a cluster is waiting, and not merely between two bursts of load. */
const lastingIdleSamples = 5;

/** These files check how soon a cluster of several machines recovers, which takes two cores. */
const twoCoreFiles = ['test/chaos/cluster/chaos.long.test.ts', 'test/e2e/machines/failover.long.test.ts'];
const needsTwoCores = ({ files }: Job): boolean => files.some((file) => twoCoreFiles.includes(file));

/** A whole cluster has real deadlines, and its load comes in bursts, so an idle moment is no reason to start another. */
const runsCluster = ({ name }: Job): boolean => /^test\/(e2e|chaos|integration\/upgrade)\//.test(name);

/** Sorts the jobs that are likely to take longest to the front, so that none of them runs alone at the end. */
export function orderJobs(jobs: readonly Job[]): readonly Job[] {
  const ranks = [
    needsTwoCores,
    runsCluster,
    (job: Job) => recordedSeconds[job.name] ?? 0,
    (job: Job) => job.files.length,
    (job: Job) => job.files.some(isLong),
  ];
  return jobs.toSorted((a, b) => ranks.reduce((order, rank) => order || Number(rank(b)) - Number(rank(a)), 0));
}

interface Load {
  readonly running: readonly Job[];
  readonly cores: number;
  /** The number of consecutive samples that have found the machine idle since the last job started. */
  readonly idleSamples: number;
}

/** Returns the job in `waiting` to start next, or undefined if none may start now. */
export function nextJob(waiting: readonly Job[], { running, cores, idleSamples }: Load): Job | undefined {
  const maxPerCore = running.some(runsCluster) && idleSamples < lastingIdleSamples ? 2 : 3;
  const limit = idleSamples > 0 ? maxPerCore * cores : cores;
  if (running.length >= limit || (cores <= 2 && running.some(needsTwoCores))) return undefined;
  const admitsCluster = running.filter(runsCluster).length < cores;
  return waiting.find((job) => admitsCluster || !runsCluster(job));
}

/**
 * Measures for `idleSampleMs`, and returns the average number of idle cores during that time. Work of a lower priority,
 * such as CI's `make check`, counts as idle time, because it yields to the tests.
 */
async function sampleIdleCores(signal: AbortSignal): Promise<number> {
  const outranksNice = getPriority() <= 0;
  const idleMs = (): number => cpus().reduce((sum, { times }) => sum + times.idle + (outranksNice ? times.nice : 0), 0);
  const [before, startMs] = [idleMs(), performance.now()];
  await sleep(idleSampleMs, undefined, { signal });
  return (idleMs() - before) / (performance.now() - startMs);
}

/** Calls `run` once for each job, and resolves when all have ended. */
export async function runQueue(jobs: readonly Job[], cores: number, run: (job: Job) => Promise<void>): Promise<void> {
  const waiting = [...orderJobs(jobs)];
  const running = new Map<Job, Promise<unknown>>();
  let idleSamples = 0;
  while (waiting.length > 0) {
    const job = nextJob(waiting, { running: [...running.keys()], cores, idleSamples });
    if (job) {
      waiting.splice(waiting.indexOf(job), 1);
      const ended = run(job).then(() => running.delete(job));
      running.set(job, ended);
      idleSamples = 0;
      continue;
    }
    const sampling = new AbortController();
    const oneEnded = Promise.race(running.values()).then(() => undefined);
    const idleCores = await Promise.race([sampleIdleCores(sampling.signal), oneEnded]);
    sampling.abort();
    if (idleCores !== undefined) idleSamples = idleCores >= minIdleCores ? idleSamples + 1 : 0;
  }
  await Promise.all(running.values());
}
