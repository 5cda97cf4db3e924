/**
 * Measures how much CPU time the main thread of this process gets.
 *
 * A kubelet that is starved of CPU time can't answer `flotilla status`, but now and then a renewal of its Lease gets through. So each
 * renewal, by the main thread or by the renewal thread, carries the measurement in an annotation for as long as it shows starvation.
 */
import { closeSync, existsSync, openSync, readSync } from 'node:fs';
import { type Clock, type Timer, untilSharedMoment } from '@flotilla/base';

/** How the main thread has spent the last seconds. */
export interface ProcessorReport {
  readonly periodMs: number;
  readonly ranMs: number;
  /** The time for which it was ready to run and got no processor. */
  readonly waitedMs: number;
}

export interface ProcessorMeter {
  /** Returns undefined in the meter's first seconds, and where the kernel keeps no scheduler statistics. */
  read(): ProcessorReport | undefined;
  readonly close: () => void;
}

/** A report usually covers between one and two of these periods. */
const samplePeriodMs = 10_000;
const shortestReportMs = samplePeriodMs / 2;
/** These are the main thread's statistics, whichever thread reads them. */
const schedulerStatistics = '/proc/self/schedstat';

export function startProcessorMeter(clock: Clock, statisticsFile = schedulerStatistics): ProcessorMeter {
  if (!existsSync(statisticsFile)) return { read: () => undefined, close: () => undefined };
  // The file stays open, so that a sample can't fail while clients have used up the file descriptors.
  let file: number | undefined = openSync(statisticsFile, 'r');
  const buffer = Buffer.alloc(128);
  const sample = () => {
    const length = file === undefined ? 0 : readSync(file, buffer, 0, buffer.length, 0);
    const [ranNs = 0, waitedNs = 0] = buffer.toString('latin1', 0, length).split(' ').map(Number);
    return { atMs: clock.monotonicMs(), ranMs: ranNs / 1e6, waitedMs: waitedNs / 1e6 };
  };
  let newer = sample();
  let older = newer;
  let timer: Timer;
  const rotate = (): void => {
    // The timers of a starved thread fire late, so two of them can be close together.
    if (clock.monotonicMs() - newer.atMs >= shortestReportMs) [older, newer] = [newer, sample()];
    schedule();
  };
  const schedule = (): void => {
    timer = clock.after(untilSharedMoment(clock, samplePeriodMs), rotate, { unref: true });
  };
  schedule();
  return {
    read() {
      const now = sample();
      const periodMs = now.atMs - older.atMs;
      if (periodMs < shortestReportMs) return undefined;
      return { periodMs, ranMs: now.ranMs - older.ranMs, waitedMs: now.waitedMs - older.waitedMs };
    },
    close: () => {
      timer.cancel();
      if (file !== undefined) closeSync(file);
      file = undefined;
    },
  };
}

/** A busy machine is not starved. A starved one gives the thread less than a fifteenth of a core when it has work, and often so. */
export function isStarved({ periodMs, ranMs, waitedMs }: ProcessorReport): boolean {
  return waitedMs > periodMs / 5 && waitedMs > 14 * ranMs;
}

/** The annotation of a node's Lease. Its value looks like `period=12000ms ran=40ms waited=9000ms`. */
export const starvationAnnotation = 'flotilla.dev/cpu-starvation';

/** Returns the value of the annotation, or undefined if the report shows no starvation. */
export function formatStarvation(report: ProcessorReport | undefined): string | undefined {
  if (!report || !isStarved(report)) return undefined;
  const { periodMs, ranMs, waitedMs } = report;
  return `period=${Math.round(periodMs)}ms ran=${Math.floor(ranMs)}ms waited=${Math.ceil(waitedMs)}ms`;
}

/** Returns undefined for a value that is absent or malformed. */
export function parseStarvation(value: string | undefined): ProcessorReport | undefined {
  const match = /^period=(\d{1,9})ms ran=(\d{1,9})ms waited=(\d{1,9})ms$/.exec(value ?? '');
  return match ? { periodMs: Number(match[1]), ranMs: Number(match[2]), waitedMs: Number(match[3]) } : undefined;
}
