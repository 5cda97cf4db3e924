/**
 * The process's one scheduler of steps. At the end of each event loop iteration, every kind of waiting work gets one
 * bounded _slice_, in the order of its priority:
 *
 * | priority  | work                                     | slice                                 |
 * | --------- | ---------------------------------------- | ------------------------------------- |
 * | `arrival` | the requests that have just arrived      | all of them                           |
 * | `watch`   | the watchers that have events to send    | 16, or an eighth of the queue         |
 * | `paced`   | node requests and TLS handshakes         | see `flow-control/pacing.ts`          |
 * | `job`     | the steps of long work, such as a list   | 4 to 16 ms, which all jobs share      |
 *
 * So no priority starves, and a small request waits no longer behind a hundred jobs than behind one. All API servers in
 * a process share the scheduler, because it schedules their common event loop. It uses the real clock for that reason.
 */
import { atIterationEnd, behindPromises } from '@flotilla/base';

/** The size of the objects that one step converts or encodes. A larger object is a step of its own. */
export const stepBytes = 128 * 1024;
/** The number of objects that one step tests against a selector. */
export const stepObjects = 512;

/** A slice of jobs lasts as long as the rest of its iteration did, within these limits, so a busy server can't starve them. */
const jobSliceMs = { least: 4, most: 16 };
/** Shorter steps run together, or a job with thousands of them would wait that often for all other jobs. */
const shortestStepMs = 1;
/** The time after which a single request yields at the end of its current step. */
const requestSliceMs = 20;
/** Sixteen socket writes take about a millisecond. */
const watchShare: Share = { least: 16, fraction: 1 / 8 };

const priorities = { arrival: 0, watch: 1, paced: 2, job: 3 } as const;

interface Slice {
  readonly priority: number;
  readonly run: () => void;
}

let scheduled: Slice[] = [];

/** Runs a slice at the end of this event loop iteration, or of the next one if the slices of this one have begun. */
export function scheduleSlice(priority: keyof typeof priorities, run: () => void): void {
  if (scheduled.push({ priority: priorities[priority], run }) === 1) atIterationEnd(endIteration);
}

function endIteration(): void {
  const slices = scheduled.toSorted((a, b) => a.priority - b.priority);
  scheduled = [];
  // The work that a slice has resumed runs before the next slice begins.
  const runFrom = (index: number): void => {
    slices[index]?.run();
    if (index + 1 < slices.length) behindPromises(() => runFrom(index + 1));
  };
  runFrom(0);
}

/** The part of a queue that one slice takes. A long queue drains faster, so that even a busy server soon reaches its end. */
export interface Share {
  readonly least: number;
  readonly fraction: number;
}

export function takeShare<T>(queue: T[], { least, fraction }: Share): readonly T[] {
  return queue.splice(0, Math.max(least, queue.length * fraction));
}

let arrivals: Promise<void> | undefined;

/**
 * Resolves at the end of the current iteration, for all requests that arrived in it. These requests then advance
 * together, one `await` at a time, so they all run a step while its code is in the CPU caches. The whole write path is
 * far too large for those caches.
 */
export function inLockstep(): Promise<void> {
  return (arrivals ??= new Promise((resolve) => {
    scheduleSlice('arrival', () => {
      arrivals = undefined;
      resolve();
    });
  }));
}

/** Has at most one entry for each watcher, one for each pending wait for bookmarks, and one for `shared-frames.ts`. */
const watchers: (() => void)[] = [];

/**
 * Queues the wake of a watcher, in FIFO order. A socket write is expensive regardless of its size, and one change may go
 * to thousands of sockets. The changes of the requests in between join the batches of the watchers that still wait.
 */
export function queueWake(wake: () => void): void {
  if (watchers.push(wake) === 1) scheduleSlice('watch', wakeWatchers);
}

function wakeWatchers(): void {
  const due = takeShare(watchers, watchShare);
  if (watchers.length > 0) scheduleSlice('watch', wakeWatchers);
  for (const wake of due) wake();
}

const jobs: (() => void)[] = [];
let hasJobSlice = false;

/** Resolves when a job may take its next step. The waiting jobs take their steps round-robin. */
export function nextStep(): Promise<void> {
  if (!hasJobSlice) scheduleJobs();
  return new Promise((resolve) => jobs.push(resolve));
}

function scheduleJobs(): void {
  hasJobSlice = true;
  const sinceMs = performance.now();
  scheduleSlice('job', () => {
    const nowMs = performance.now();
    runJobsUntil(nowMs + Math.min(jobSliceMs.most, Math.max(jobSliceMs.least, nowMs - sinceMs)));
  });
}

function runJobsUntil(endMs: number): void {
  jobs.shift()?.();
  behindPromises(() => {
    if (jobs.length === 0) hasJobSlice = false;
    else if (performance.now() < endMs) runJobsUntil(endMs);
    else scheduleJobs();
  });
}

/** Resolves at the end of the current iteration, after the work of higher priorities. */
export function iterationEnd(): Promise<void> {
  return new Promise((resolve) => scheduleSlice('job', resolve));
}

/** The slice of one CPU-heavy request, whose steps can't be made small. A small request never uses it up. */
export class RequestSlice {
  #startMs = performance.now();

  /** Check this before `await renew()`, because an `await` at every step would slow down small requests. */
  get isOver(): boolean {
    return performance.now() - this.#startMs > requestSliceMs;
  }

  /** Yields until timers and I/O have been processed, which takes the end of a second iteration. */
  async renew(): Promise<void> {
    await iterationEnd();
    await iterationEnd();
    this.#startMs = performance.now();
  }

  async run<T>(steps: Iterator<void, T>): Promise<T> {
    for (;;) {
      const step = steps.next();
      if (this.isOver) await this.renew();
      if (step.done === true) return step.value;
    }
  }
}

/**
 * Runs a computation that yields between its steps. The first step runs at once, so a small request never waits.
 * @throws the signal's reason if it is aborted between two steps
 */
export async function runInSteps<T>(steps: Iterator<void, T>, signal?: AbortSignal): Promise<T> {
  for (;;) {
    const endMs = performance.now() + shortestStepMs;
    do {
      const step = steps.next();
      if (step.done === true) return step.value;
    } while (performance.now() < endMs);
    await nextStep();
    signal?.throwIfAborted();
  }
}

/** Splits items, in order, into the groups that one step each can handle. */
export function* groupsOf<T>(items: Iterable<T>, sizeOf: (item: T) => number): Generator<readonly T[], void> {
  let [group, bytes]: [T[], number] = [[], 0];
  for (const item of items) {
    group.push(item);
    bytes += sizeOf(item);
    if (bytes < stepBytes) continue;
    yield group;
    [group, bytes] = [[], 0];
  }
  if (group.length > 0) yield group;
}
