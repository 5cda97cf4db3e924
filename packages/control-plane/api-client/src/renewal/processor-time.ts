/**
 * Measures how much CPU time the main thread of this process gets.
 *
 * A kubelet that is starved of CPU time can't respond to `flotilla status`, but a renewal of its Lease still succeeds
 * occasionally. So for as long as the measurement shows starvation, each renewal (by the main thread or by the renewal
 * thread) publishes the measurement in an annotation of the Lease.
 */
import { closeSync, existsSync, openSync, readSync } from 'node:fs';
import { type Clock, type Timer, untilSharedMoment } from '@flotilla/base';

/** How long the main thread ran, and how long it waited for a CPU, during the last `periodMs` milliseconds. */
export interface ProcessorReport {
  readonly periodMs: number;
  readonly ranMs: number;
  /** Milliseconds during which the thread was runnable but waiting for a CPU. */
  readonly waitedMs: number;
}

export interface ProcessorMeter {
  /**
   * Returns the CPU statistics of the recent period. Returns undefined during the meter's first seconds, and if the
   * kernel provides no scheduler statistics.
   */
  read(): ProcessorReport | undefined;
  readonly close: () => void;
}

/**
 * The interval between samples of the kernel's CPU scheduling statistics. A report usually covers between one and two
 * such intervals.
 */
const samplePeriodMs = 10_000;
const shortestReportMs = samplePeriodMs / 2;
/**
 * The file with the kernel's scheduler statistics. It describes the main thread, regardless of which thread reads it.
 */
const schedulerStatistics = '/proc/self/schedstat';

export function startProcessorMeter(clock: Clock, statisticsFile = schedulerStatistics): ProcessorMeter {
  if (!existsSync(statisticsFile)) return { read: () => undefined, close: () => undefined };
  // The file is kept open, so that sampling still works when client connections have exhausted the process's file
  // descriptors.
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
    // Skip the sample if the previous sample is too recent. The timers of a starved thread fire late, so two timers can
    // fire in quick succession.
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

/**
 * Returns true if the report shows CPU starvation, as opposed to a machine that is merely busy. A thread is starved if
 * it waited for a CPU for more than a fifth of the period, and ran for less than a fifteenth of the time in which it
 * was runnable.
 */
export function isStarved({ periodMs, ranMs, waitedMs }: ProcessorReport): boolean {
  return waitedMs > periodMs / 5 && waitedMs > 14 * ranMs;
}

/**
 * Formats a report as the value of the CPU starvation annotation. Returns undefined if the report shows no starvation.
 */
export function formatStarvation(report: ProcessorReport | undefined): string | undefined {
  if (!report || !isStarved(report)) return undefined;
  const { periodMs, ranMs, waitedMs } = report;
  return `period=${Math.round(periodMs)}ms ran=${Math.floor(ranMs)}ms waited=${Math.ceil(waitedMs)}ms`;
}

/** Parses the value of the CPU starvation annotation. Returns undefined if the value is absent or malformed. */
export function parseStarvation(value: string | undefined): ProcessorReport | undefined {
  const match = /^period=(\d{1,9})ms ran=(\d{1,9})ms waited=(\d{1,9})ms$/.exec(value ?? '');
  return match ? { periodMs: Number(match[1]), ranMs: Number(match[2]), waitedMs: Number(match[3]) } : undefined;
}
