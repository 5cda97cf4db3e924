/**
 * One queue of test files, longest first. Many files mostly wait, so the number that run at once is not fixed: a file starts if its usual
 * CPU share fits beside those of the running files, or if the machine is seen to idle.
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
/** A file starts beyond its share when this much of a core was idle during the last sample. */
const minIdleCores = 0.6;

/** These files run whole clusters against real deadlines. At most one runs per core, and lighter files fill the gaps. */
const isTimingSensitive = ({ file }: Job): boolean => /^test\/(e2e|chaos)\//.test(file);

/**
 * The five machines of these files need about two cores, which the table of times does not show. With half of that their leaders lose
 * their leases faster than they can use them, so nothing else runs beside them on a small machine.
 */
const needsTwoCores = ({ file }: Job): boolean => file.startsWith('test/chaos/cluster/');

/** This file has five machines too. It tolerates one light neighbor, but beside three others an eviction once took minutes. */
const needsMostOfTwoCores = ({ file }: Job): boolean => file === 'test/e2e/machines/cluster.test.ts';

/** The lower bound covers detached processes, whose CPU time is not measured. */
function cpuShare(job: Job): number {
  const { cpuSeconds, wallSeconds } = job.usual;
  if (needsTwoCores(job)) return 2;
  return needsMostOfTwoCores(job) ? 1.5 : Math.min(1, Math.max(0.25, cpuSeconds / wallSeconds || 1));
}

/** Returns the first of `waiting` that may start now. */
export function nextJob<J extends Job>(
  waiting: readonly J[],
  { running, idleCores, cores, maxJobs }: Limits & { readonly running: readonly Job[]; readonly idleCores: number },
): J | undefined {
  if (running.length >= maxJobs || (cores <= 2 && running.some(needsTwoCores))) return undefined;
  // Once no lighter file is left to fill the gaps, one more of these may use a core that idles.
  const extra = waiting.every(isTimingSensitive) && idleCores >= minIdleCores ? 1 : 0;
  const admitsSensitive = running.filter(isTimingSensitive).length < cores + extra;
  const job = waiting.find((job) => admitsSensitive || !isTimingSensitive(job));
  if (job === undefined) return undefined;
  const load = [...running, job].reduce((sum, job) => sum + cpuShare(job), 0);
  return running.length === 0 || load <= cores || idleCores >= minIdleCores ? job : undefined;
}

/** Resolves to the number of cores that were idle on average during one sample. */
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
