/**
 * Shares the event loop between long jobs, such as large lists, and everything else. A job does its work in small steps,
 * and awaits `nextStep` between them. Each event loop iteration ends with one slice of time, in which the waiting jobs
 * take steps in turn. The slice is shared, so a small request waits no longer behind a hundred jobs than behind one.
 *
 * All API servers in a process share the queue, because it schedules their common event loop. It uses the real clock for
 * the same reason.
 */
import { atTurnEnd, behindPromises } from '@flotilla/base';

/** The size of the objects that one step converts or encodes. A larger object is a step of its own. */
export const stepBytes = 128 * 1024;
/** The number of objects that one step tests against a selector. */
export const stepObjects = 512;

/** A slice lasts as long as the rest of its iteration did, within these limits, so a busy server can't starve the jobs. */
const sliceMs = { least: 4, most: 16 };

/** Shorter steps run together, or a job with thousands of them would wait that often for all other jobs. */
const shortestStepMs = 1;

const waiting: (() => void)[] = [];
let isScheduled = false;

/** Resolves when the caller may take its next step. */
export function nextStep(): Promise<void> {
  if (!isScheduled) scheduleSlice();
  return new Promise((resolve) => waiting.push(resolve));
}

function scheduleSlice(): void {
  isScheduled = true;
  const sinceMs = performance.now();
  atTurnEnd(() => {
    const nowMs = performance.now();
    runUntil(nowMs + Math.min(sliceMs.most, Math.max(sliceMs.least, nowMs - sinceMs)));
  });
}

function runUntil(endMs: number): void {
  waiting.shift()?.();
  behindPromises(() => {
    if (waiting.length === 0) isScheduled = false;
    else if (performance.now() < endMs) runUntil(endMs);
    else scheduleSlice();
  });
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
