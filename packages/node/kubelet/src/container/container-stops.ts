/**
 * Stops containers gracefully, and is the kubelet's only code path for that. It records an Event, runs the preStop
 * hook, and then sends SIGTERM and SIGKILL. The hook and SIGTERM share the grace period. Two requests to stop the same
 * container are merged, and the earlier deadline applies.
 */
import { type Container, type Pod } from '@flotilla/api';
import { type Clock, type Logger, errorMessageOf, within } from '@flotilla/base';
import type { RuntimeService, StreamingService } from '@flotilla/cri';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import type { RunHook } from '../probe/check.ts';
import { stopHooks } from '../docker/hooks.ts';

export interface StopRequest {
  readonly pod: Pod;
  readonly container: Container;
  readonly containerId: string;
  readonly podAddress: string;
  readonly graceSeconds: number;
  /** The message of the `Killing` event. */
  readonly message: string;
  /** Delays SIGTERM, but not the preStop hook, until this resolves or the grace period ends. */
  readonly after?: Promise<unknown> | undefined;
}

export interface ContainerStops {
  /**
   * Stops a container. Resolves when the container has exited or the signal is aborted.
   * @throws OperatingError `CONTAINER_STOP_FAILED` if the container survives SIGKILL
   */
  stop(request: StopRequest): Promise<void>;
  isStopping(containerId: string): boolean;
  /** Shortens the remaining grace period of all stopping containers to at most this many seconds. */
  shorten(graceSeconds: number): void;
}

export interface ContainerStopsOptions {
  readonly runtime: RuntimeService;
  readonly streaming: Pick<StreamingService, 'setPaused'>;
  readonly runHook: RunHook;
  readonly recordEvent: RecordPodEvent;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Stop {
  readonly done: Promise<void>;
  shorten(graceSeconds: number): void;
}

/**
 * The time between SIGTERM and SIGKILL that a container still gets if its preStop hook or other containers have used
 * up the grace period, as in Kubernetes.
 */
const minGraceSeconds = 2;

/**
 * Creates the object that stops containers and tracks the stops in progress.
 * @param signal cancels all waits. Containers that have not been sent their stop signal by then keep running.
 */
export function createContainerStops(options: ContainerStopsOptions, signal: AbortSignal): ContainerStops {
  const inProgress = new Map<string, Stop>();
  return {
    async stop(request) {
      const { containerId, graceSeconds } = request;
      const known = inProgress.get(containerId);
      known?.shorten(graceSeconds);
      const stop = known ?? beginStop(options, request, signal);
      inProgress.set(containerId, stop);
      try {
        await stop.done;
      } finally {
        inProgress.delete(containerId);
      }
    },
    isStopping: (containerId) => inProgress.has(containerId),
    shorten(graceSeconds) {
      for (const stop of inProgress.values()) stop.shorten(graceSeconds);
    },
  };
}

function beginStop(options: ContainerStopsOptions, request: StopRequest, signal: AbortSignal): Stop {
  const { runtime, streaming, runHook, recordEvent, clock, logger } = options;
  const { pod, container, containerId } = request;
  const hook = stopHooks.hasRunPreStop(pod) ? undefined : container.lifecycle?.preStop;
  const shortened = new AbortController();
  let { graceSeconds } = request;
  let deadlineMs = clock.monotonicMs() + graceSeconds * 1000;
  /** True once `stopContainer` has been called. From then on, the runtime enforces the deadline. */
  let isSignaled = false;
  const stopContainer = (timeout: number): Promise<void> => {
    isSignaled = true;
    return runtime.stopContainer({ container_id: containerId, timeout }, { signal });
  };

  const run = async (): Promise<void> => {
    recordEvent(pod, { type: 'Normal', reason: 'Killing', message: request.message });
    if (stopHooks.mayBePaused(pod, containerId))
      await streaming.setPaused({ container_id: containerId, paused: false }).catch((error: unknown) => {
        logger.warn('failed to resume a paused container', { container: containerId, reason: errorMessageOf(error) });
      });
    const timeoutMs = deadlineMs - clock.monotonicMs();
    if (hook && timeoutMs > 0) {
      const hookSignal = AbortSignal.any([signal, shortened.signal]);
      const result = await runHook(hook, { ...request, timeoutMs, signal: hookSignal });
      if (!result.success && !hookSignal.aborted) {
        const message = `PreStopHook failed: ${result.message}`;
        recordEvent(pod, { type: 'Warning', reason: 'FailedPreStopHook', message });
      }
    }
    if (request.after)
      await within(request.after, { clock, signal, timeoutMs: Math.max(0, deadlineMs - clock.monotonicMs()) });
    if (signal.aborted) return;
    const minSeconds = hook || request.after ? Math.min(minGraceSeconds, graceSeconds) : 0;
    await stopContainer(Math.max(minSeconds, (deadlineMs - clock.monotonicMs()) / 1000));
  };

  return {
    done: run(),
    shorten(seconds) {
      const atMs = clock.monotonicMs() + seconds * 1000;
      if (atMs >= deadlineMs) return;
      deadlineMs = atMs;
      graceSeconds = seconds;
      shortened.abort();
      if (!isSignaled) return;
      stopContainer(seconds).catch((error: unknown) =>
        logger.warn('failed to shorten the grace period', { container: containerId, reason: errorMessageOf(error) }),
      );
    },
  };
}
