/**
 * Graceful node shutdown, as in Kubernetes. Pods terminate in groups by priority, the lowest first, and each group has its
 * own grace period.
 */
import { isFinished, type Pod } from '@flotilla/api';
import { OperatingError, durationMs, sleep, timeoutSignal, type Clock } from '@flotilla/base';
import { systemCriticalPriority } from '../pod/pod-source.ts';
import type { KillRequest } from '../pod/pod-events.ts';

/** The shutdown grace period of the pods from this priority up to that of the next period. */
export interface ShutdownPeriod {
  readonly priority: number;
  readonly graceSeconds: number;
}

export interface NodeShutdown {
  isInProgress(): boolean;
  /** Marks the node NotReady, so that controllers replace its pods elsewhere, and terminates them. No-op without periods. */
  run(): Promise<void>;
}

export interface NodeShutdownOptions {
  readonly periods: readonly ShutdownPeriod[];
  readonly clock: Clock;
  pods(): readonly Pod[];
  /** Resolves when the pod has terminated. */
  kill(pod: Pod, request: KillRequest): Promise<void>;
  /** Called when `isInProgress` becomes true. */
  started(): void;
  /** Writes the status of the node and of these pods. */
  flush(pods: readonly Pod[], signal: AbortSignal): Promise<unknown>;
}

export interface ShutdownFlags {
  readonly 'shutdown-grace-period': string;
  readonly 'shutdown-grace-period-critical-pods': string;
  readonly 'shutdown-grace-period-by-pod-priority': readonly string[];
}

const failure = {
  reason: 'Terminated',
  message: 'Pod was terminated in response to imminent node shutdown.',
  isDisruption: true,
};

/** How long the node tries to report its shutdown and the final statuses of its pods. */
const flushTimeoutMs = 3_000;

export function createNodeShutdown(options: NodeShutdownOptions): NodeShutdown {
  let isInProgress = false;
  return {
    isInProgress: () => isInProgress,
    async run() {
      if (options.periods.length === 0) return;
      isInProgress = true;
      options.started();
      const pods = options.pods();
      await killByPriority(pods, options);
      await options.flush(pods, timeoutSignal(flushTimeoutMs));
    },
  };
}

async function killByPriority(pods: readonly Pod[], { periods, clock, kill }: NodeShutdownOptions): Promise<void> {
  const ascending = [...periods].sort((a, b) => a.priority - b.priority);
  const periodOf = ({ spec }: Pod): ShutdownPeriod | undefined =>
    ascending.findLast(({ priority }) => priority <= (spec.priority ?? 0)) ?? ascending[0];
  for (const period of ascending) {
    const group = pods.filter((pod) => !isFinished(pod) && periodOf(pod) === period);
    const done = new AbortController();
    const terminated = Promise.all(group.map((pod) => kill(pod, { failure, graceSeconds: period.graceSeconds })));
    await Promise.race([terminated, sleep(clock, period.graceSeconds * 1_000, done.signal)]);
    done.abort();
  }
}

/** Parses the flags. @throws OperatingError `INVALID_OPTIONS` */
export function shutdownPeriods(flags: ShutdownFlags): readonly ShutdownPeriod[] {
  const secondsOf = (flag: 'shutdown-grace-period' | 'shutdown-grace-period-critical-pods'): number =>
    (durationMs(flags[flag]) ?? 0) / 1_000;
  const [all, critical] = [secondsOf('shutdown-grace-period'), secondsOf('shutdown-grace-period-critical-pods')];
  const byPriority = flags['shutdown-grace-period-by-pod-priority'].map((pair): ShutdownPeriod => {
    const [, priority, seconds] = /^(-?\d{1,10})=(\d{1,6})$/.exec(pair) ?? [];
    if (priority !== undefined) return { priority: Number(priority), graceSeconds: Number(seconds) };
    const problem = `"${pair}" is not of the form PRIORITY=SECONDS, such as 1000=30`;
    throw new OperatingError('INVALID_OPTIONS', `--shutdown-grace-period-by-pod-priority: ${problem}`);
  });
  if (byPriority.length > 0 && all > 0) {
    const message = '--shutdown-grace-period and --shutdown-grace-period-by-pod-priority are mutually exclusive';
    throw new OperatingError('INVALID_OPTIONS', message);
  }
  if (critical > all) {
    const message = '--shutdown-grace-period-critical-pods must not exceed --shutdown-grace-period';
    throw new OperatingError('INVALID_OPTIONS', message);
  }
  if (all === 0) return byPriority;
  return [
    { priority: 0, graceSeconds: all - critical },
    { priority: systemCriticalPriority, graceSeconds: critical },
  ];
}
