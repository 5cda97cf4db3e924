/** Shows what a command is waiting for, and ends the command when its `--timeout` has passed. */
import { performance } from 'node:perf_hooks';
import { type Clock, OperatingError, type Timer } from '@flotilla/base';
import { type WaitMonitor, isBusy } from '@flotilla/cluster';
import { writeReport } from './screen.ts';

export interface CommandWaits extends WaitMonitor {
  /** Aborted when the time is up, with an OperatingError `TIMED_OUT` that says what was missing. */
  readonly timedOut: AbortSignal;
  startTimeout(timeoutMs: number): void;
  /** Call this when a command that stays in the foreground has got what it was waiting for. */
  cancelTimeout(): void;
  /** Default: the lines go to standard error. */
  printWith(print: (line: string) => void): void;
}

/** A shorter wait is not mentioned, and a changed clause is shown at most this often. */
const showPeriodMs = 5_000;
/** An unchanged clause is repeated this often, so that the command does not look hung. */
const repeatMs = 30_000;

export function createCommandWaits(clock: Clock): CommandWaits {
  const timedOut = new AbortController();
  /** Waits may be nested. The last one is the most specific. */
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
        // A wait that polls has a short inner wait in each round, and that one is not what the command is missing.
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
