/** Measures what one load costs the servers of a site. Each cost is that of the server for which it is highest. */
import { once } from 'node:events';
import { setTimeout as delay } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { markHandled, timeoutSignal, unlessAborted } from '@flotilla/base';
import { withScope } from '#support/scope.js';
import { peakRssMiB, readCpuMs, resetPeakRss } from '../proc.ts';
import type { Factor, Shape, Site } from './target.ts';

export interface Cost {
  readonly cpuMs: number;
  /** The peak of resident memory during the load, less the resident memory before it. */
  readonly growthMiB: number;
  readonly peakMiB: number;
  /** The longest wait of a bystander, in CPU time of the server. */
  readonly waitMs: number;
  readonly answer: string;
}

const timeLimitMs = 300_000;
const quietPeriodMs = 50;
const quietPeriodsMax = 60;

const highestRise = (before: readonly number[], after: readonly number[]): number =>
  Math.max(...after.map((value, index) => value - (before[index] ?? 0)));

/** Waits briefly for the work that servers do after they have answered, such as a follower's. */
async function untilQuiet(pids: readonly number[]): Promise<void> {
  for (let period = 0; period < quietPeriodsMax; period++) {
    const before = pids.map(readCpuMs);
    await delay(quietPeriodMs);
    if (highestRise(before, pids.map(readCpuMs)) < quietPeriodMs / 4) return;
  }
}

/** @throws Error if the load or the bystander fails, a server ends, or the time limit passes */
export function measure(site: Site, shape: Shape, factor: Factor): Promise<Cost> {
  const signal = timeoutSignal(timeLimitMs);
  return withScope(async (scope) => {
    const pids = site.pids();
    const load = await unlessAborted(shape.prepare(site, factor, scope), signal);
    const workerData = { ...(await site.bystander()), pids };
    const bystander = new Worker(new URL('bystander-thread.js', import.meta.url), { workerData });
    scope.teardown(async () => void (await bystander.terminate()));
    await once(bystander, 'message', { signal });
    const waited = once(bystander, 'message', { signal }) as Promise<[number]>;
    markHandled(waited);
    await untilQuiet(pids);

    for (const pid of pids) resetPeakRss(pid);
    const [cpuBefore, residentBefore] = [pids.map(readCpuMs), pids.map(peakRssMiB)];
    const answer = await unlessAborted(load(), signal);
    await untilQuiet(pids);
    const [cpuAfter, peaks] = [pids.map(readCpuMs), pids.map(peakRssMiB)];
    bystander.postMessage('stop');
    const [waitMs] = await waited;
    return {
      cpuMs: highestRise(cpuBefore, cpuAfter),
      growthMiB: highestRise(residentBefore, peaks),
      peakMiB: Math.max(...peaks),
      waitMs,
      answer,
    };
  });
}
