/**
 * Stops a node's pods when the node shuts down. By default, each pod gets its own grace period, and the next kubelet
 * starts the pod again (see `stop-pods.ts`). If shutdown periods are configured, Kubernetes' graceful node shutdown
 * applies instead: pods terminate in groups by priority, lowest first, each group has its own time limit, and the pods
 * end as Failed.
 */
import { isFinished, type Pod } from '@flotilla/api';
import {
  type Clock,
  type Logger,
  OperatingError,
  durationMs,
  errorMessageOf,
  timeoutSignal,
  within,
} from '@flotilla/base';
import type { RuntimeService } from '@flotilla/cri';
import type { KillRequest } from '../pod/pod-events.ts';
import { systemCriticalPriority } from '../pod/pod-source.ts';
import { readKeptPods, writeKeptPods } from './kept-pods.ts';
import { type PodStopper, findKilledPods, listRunningPods } from './stop-pods.ts';

/**
 * The shutdown grace period for pods whose priority is at least `priority`, and below the priority of the next period.
 */
export interface ShutdownPeriod {
  readonly priority: number;
  readonly graceSeconds: number;
}

export interface NodeShutdown extends PodStopper {
  /** Returns true once the node has started to report NotReady because it is shutting down. */
  isInProgress(): boolean;
  /**
   * Stops the pod workers, and then the pods: within the grace periods for node shutdown if any are configured, and
   * otherwise within 1.5 s.
   */
  closeAndStopPods(): Promise<void>;
  /** Stops the pod workers, leaves the pods running, and saves their specs to disk. */
  closeAndKeepPods(): Promise<void>;
}

/** The part of the pod manager that a shutdown needs. */
interface NodePods {
  list(): readonly Pod[];
  kill(pod: Pod, request: KillRequest): Promise<void>;
  flushStatuses(pods: readonly Pod[], signal: AbortSignal): Promise<void>;
  close(): Promise<void>;
  stopAllPods(specs: readonly Pod[], kill: AbortSignal): Promise<void>;
}

export interface NodeShutdownOptions {
  readonly periods: readonly ShutdownPeriod[];
  readonly pods: NodePods;
  readonly runtime: RuntimeService;
  readonly dataDirectory: string;
  readonly clock: Clock;
  readonly logger: Logger;
  /** Called when `isInProgress` becomes true. */
  started(): void;
  /** Writes the Node's current status to the API server. */
  flushNodeStatus(signal: AbortSignal): Promise<unknown>;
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

/**
 * The grace period of pods when the kubelet is closed without a node shutdown, for example because its supervisor was
 * killed.
 */
const closeGraceMs = 1_500;

export function createNodeShutdown(options: NodeShutdownOptions): NodeShutdown {
  const { periods, pods, runtime, dataDirectory, clock, logger } = options;
  let isInProgress = false;
  /**
   * Returns all known pod specs. The current pods come last, so that they override the specs that an earlier kubelet
   * has saved.
   */
  const specs = (): readonly Pod[] => [...readKeptPods(dataDirectory), ...pods.list()];
  const runningPods = () => listRunningPods(runtime, specs());
  const markNotReady = (): void => {
    isInProgress = true;
    options.started();
  };
  const failPods = async (): Promise<void> => {
    if (periods.length === 0) return;
    markNotReady();
    const failed = pods.list();
    await killByPriority(failed, options);
    const timeout = timeoutSignal(flushTimeoutMs);
    await Promise.all([options.flushNodeStatus(timeout), pods.flushStatuses(failed, timeout)]);
  };
  let failing: Promise<void> | undefined;

  return {
    isInProgress: () => isInProgress,
    runningPods,
    async stopPods({ kill, marksNotReady }) {
      if (marksNotReady) markNotReady();
      const running = await runningPods();
      const killRequested = new Promise((resolve) => kill.addEventListener('abort', resolve));
      failing ??= kill.aborted ? Promise.resolve() : failPods();
      await Promise.race([failing, killRequested]);
      await pods.close();
      await pods.stopAllPods(specs(), kill);
      if (marksNotReady) await options.flushNodeStatus(timeoutSignal(flushTimeoutMs));
      return findKilledPods(runtime, running);
    },
    async closeAndStopPods() {
      await (failing ??= failPods());
      await pods.close();
      const kill = new AbortController();
      const timer = clock.after(closeGraceMs, () => kill.abort());
      await pods.stopAllPods(specs(), kill.signal).finally(() => timer.cancel());
    },
    async closeAndKeepPods() {
      await pods.close();
      try {
        writeKeptPods(
          dataDirectory,
          (await runningPods()).flatMap(({ pod }) => pod ?? []),
        );
      } catch (error) {
        logger.warn('failed to record the pods that keep running', { reason: errorMessageOf(error) });
      }
    },
  };
}

async function killByPriority(pods: readonly Pod[], options: NodeShutdownOptions): Promise<void> {
  const { periods, clock } = options;
  const { kill } = options.pods;
  const ascending = [...periods].sort((a, b) => a.priority - b.priority);
  const periodOf = ({ spec }: Pod): ShutdownPeriod | undefined =>
    ascending.findLast(({ priority }) => priority <= (spec.priority ?? 0)) ?? ascending[0];
  for (const period of ascending) {
    const group = pods.filter((pod) => !isFinished(pod) && periodOf(pod) === period);
    const terminated = Promise.all(group.map((pod) => kill(pod, { failure, graceSeconds: period.graceSeconds })));
    await within(terminated, { clock, timeoutMs: period.graceSeconds * 1_000 });
  }
}

/**
 * Parses the `--shutdown-grace-period*` flags.
 * @throws OperatingError `INVALID_OPTIONS` if a flag is malformed or the flags contradict each other
 */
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
