/** Prints what a command is waiting for, and aborts the command when its `--timeout` expires. */
import { performance } from 'node:perf_hooks';
import { type Clock, OperatingError, type Timer } from '@flotilla/base';
import { type WaitMonitor, isBusy } from '@flotilla/cluster';
import { writeReport } from './screen.ts';

export interface CommandWaits extends WaitMonitor {
  /**
   * Aborted when `--timeout` expires. The reason is an OperatingError `TIMED_OUT` that says what the command was
   * waiting for.
   */
  readonly timedOut: AbortSignal;
  startTimeout(timeoutMs: number): void;
  /** Cancels `--timeout`. A command that keeps running in the foreground calls this once its startup wait is over. */
  cancelTimeout(): void;
  /** Sets the function that prints the "still waiting" lines. By default they go to standard error. */
  printWith(print: (line: string) => void): void;
}

/**
 * The interval at which "still waiting" lines are printed, if their text has changed. A wait shorter than this prints
 * nothing.
 */
const showPeriodMs = 5_000;
/** The interval at which an unchanged "still waiting" line is repeated, so that the command does not look hung. */
const repeatMs = 30_000;

export function createCommandWaits(clock: Clock): CommandWaits {
  const timedOut = new AbortController();
  /** The waits that are in progress, outermost first. Waits may be nested, and the last one is the most specific. */
  const open: { readonly describe: () => string; readonly startedMs: number }[] = [];
  let timeout: Timer | undefined;
  let print = writeReport;
  let usage = performance.eventLoopUtilization();
  return {
    timedOut: timedOut.signal,
    get hasTimeout() {
      return timeout !== undefined;
    },
    startTimeout(timeoutMs) {
      timeout = clock.after(timeoutMs, () => {
        timeout = undefined;
        // Name the innermost wait that has lasted a while. A polling wait opens a short inner wait in each round, and
        // that inner wait is not the real cause of the timeout.
        const lasting = open.findLast(({ startedMs }) => clock.monotonicMs() - startedMs >= showPeriodMs);
        const missing = (lasting ?? open.at(-1))?.describe() ?? 'the command had not finished';
        timedOut.abort(new OperatingError('TIMED_OUT', `timed out after ${timeoutMs / 1000} s: ${missing}`));
      });
    },
    cancelTimeout() {
      timeout?.cancel();
      timeout = undefined;
    },
    printWith: (other) => void (print = other),
    isBusy(pids) {
      const before = usage;
      usage = performance.eventLoopUtilization();
      const isSelfBusy = performance.eventLoopUtilization(usage, before).utilization > 0.5;
      return isSelfBusy || pids.some((pid) => pid !== process.pid && isBusy(pid));
    },
    show(describe) {
      const startedMs = clock.monotonicMs();
      const wait = { describe, startedMs };
      let shown = { clause: '', atMs: startedMs };
      const tell = (): void => {
        const [clause, nowMs] = [describe(), clock.monotonicMs()];
        if (open.at(-1) !== wait || (clause === shown.clause && nowMs - shown.atMs < repeatMs)) return;
        shown = { clause, atMs: nowMs };
        print(`still waiting after ${Math.round((nowMs - startedMs) / 1000)} s: ${clause}`);
      };
      const timer = clock.every(showPeriodMs, tell, { unref: true });
      open.push(wait);
      return () => {
        timer.cancel();
        if (open.includes(wait)) open.splice(open.indexOf(wait), 1);
      };
    },
  };
}
