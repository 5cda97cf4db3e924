/**
 * Graceful node shutdown, as in Kubernetes. Pods end in groups by priority, the lowest first, and each group has its
 * own grace period.
 */
import { isFinished, type Pod } from '@flotilla/api';
import { OperatingError, durationMs, sleep, type Clock } from '@flotilla/base';
import { systemCriticalPriority } from '../pod/pod-source.ts';
import type { PodNotice } from '../worker/pod-worker.ts';

/** The time to end for pods whose priority is at least this, and less than that of the next period. */
export interface ShutdownPeriod {
  readonly priority: number;
  readonly graceSeconds: number;
}

export interface NodeShutdown {
  readonly periods: readonly ShutdownPeriod[];
  readonly pods: readonly Pod[];
  readonly clock: Clock;
  /** Resolves when the pod has ended. */
  giveUp(pod: Pod, notice: PodNotice): Promise<void>;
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

export async function endPodsInOrder({ periods, pods, clock, giveUp }: NodeShutdown): Promise<void> {
  const ascending = [...periods].sort((a, b) => a.priority - b.priority);
  const periodOf = ({ spec }: Pod): ShutdownPeriod | undefined =>
    ascending.findLast(({ priority }) => priority <= (spec.priority ?? 0)) ?? ascending[0];
  for (const period of ascending) {
    const group = pods.filter((pod) => !isFinished(pod) && periodOf(pod) === period);
    const ended = new AbortController();
    const ends = Promise.all(group.map((pod) => giveUp(pod, { failure, graceSeconds: period.graceSeconds })));
    await Promise.race([ends, sleep(clock, period.graceSeconds * 1_000, ended.signal)]);
    ended.abort();
  }
}

/** @throws OperatingError `INVALID_OPTIONS` */
export function shutdownPeriods(flags: ShutdownFlags): readonly ShutdownPeriod[] {
  const secondsOf = (flag: 'shutdown-grace-period' | 'shutdown-grace-period-critical-pods'): number =>
    (durationMs(flags[flag]) ?? 0) / 1_000;
  const [all, critical] = [secondsOf('shutdown-grace-period'), secondsOf('shutdown-grace-period-critical-pods')];
  const byPriority = flags['shutdown-grace-period-by-pod-priority'].map((pair): ShutdownPeriod => {
    const [, priority, seconds] = /^(-?\d{1,10})=(\d{1,6})$/.exec(pair) ?? [];
    if (priority !== undefined) return { priority: Number(priority), graceSeconds: Number(seconds) };
    const problem = `"${pair}" is no priority with seconds, such as 1000=30`;
    throw new OperatingError('INVALID_OPTIONS', `--shutdown-grace-period-by-pod-priority: ${problem}`);
  });
  if (byPriority.length > 0 && all > 0) {
    const message = '--shutdown-grace-period and --shutdown-grace-period-by-pod-priority exclude each other';
    throw new OperatingError('INVALID_OPTIONS', message);
  }
  if (critical > all) {
    const message = '--shutdown-grace-period-critical-pods is a part of --shutdown-grace-period, and not more';
    throw new OperatingError('INVALID_OPTIONS', message);
  }
  if (all === 0) return byPriority;
  return [
    { priority: 0, graceSeconds: all - critical },
    { priority: systemCriticalPriority, graceSeconds: critical },
  ];
}
