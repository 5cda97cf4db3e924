/**
 * The only way to stop a container: an event, the preStop hook, SIGTERM, SIGKILL. The hook and SIGTERM share the grace
 * period. A container that is asked to stop twice is stopped once, by the earlier deadline.
 */
import type { Container, Pod } from '@flotilla/api';
import { messageOf } from '@flotilla/base';
import { runHook } from '../probe/lifecycle-hook.ts';
import { recordAbout, type PodSurroundings } from '../worker/surroundings.ts';

export interface StopRequest {
  readonly pod: Pod;
  readonly container: Container;
  readonly containerId: string;
  readonly podAddress: string;
  readonly graceSeconds: number;
  /** Why, for the event. */
  readonly message: string;
}

export interface ContainerStops {
  /** Resolves when the container has ended, or the signal is aborted. @throws OperatingError `CONTAINER_STOP_FAILED` */
  stop(request: StopRequest): Promise<void>;
  isStopping(containerId: string): boolean;
  /** Shortens the remaining grace period of all stopping containers to at most this many seconds. */
  hurry(graceSeconds: number): void;
}

interface Stop {
  readonly done: Promise<void>;
  hurry(graceSeconds: number): void;
}

/** The time that a container still gets when its hook has used up the grace period, as in Kubernetes. */
const leastGraceSeconds = 2;

/** @param signal ends the waiting; containers that were not signalled by then keep running. */
export function createContainerStops(surroundings: PodSurroundings, signal: AbortSignal): ContainerStops {
  const underWay = new Map<string, Stop>();
  return {
    async stop(request) {
      const { containerId, graceSeconds } = request;
      const known = underWay.get(containerId);
      known?.hurry(graceSeconds);
      const stop = known ?? beginStop(surroundings, request, signal);
      underWay.set(containerId, stop);
      try {
        await stop.done;
      } finally {
        underWay.delete(containerId);
      }
    },
    isStopping: (containerId) => underWay.has(containerId),
    hurry(graceSeconds) {
      for (const stop of underWay.values()) stop.hurry(graceSeconds);
    },
  };
}

function beginStop(surroundings: PodSurroundings, request: StopRequest, signal: AbortSignal): Stop {
  const { runtime, clock, logger } = surroundings;
  const { pod, container, containerId } = request;
  const hook = container.lifecycle?.preStop;
  const hurried = new AbortController();
  let { graceSeconds } = request;
  let endsAtMs = clock.monotonicMs() + graceSeconds * 1000;
  /** Once the runtime was asked to stop the container, it enforces the deadline. */
  let isAsked = false;
  const ask = (timeout: number): Promise<void> => {
    isAsked = true;
    return runtime.stopContainer({ container_id: containerId, timeout }, { signal });
  };

  const run = async (): Promise<void> => {
    recordAbout(surroundings, pod, { type: 'Normal', reason: 'Killing', message: request.message });
    const timeoutMs = endsAtMs - clock.monotonicMs();
    if (hook && timeoutMs > 0) {
      const hookSignal = AbortSignal.any([signal, hurried.signal]);
      const result = await runHook(surroundings, { ...request, hook, timeoutMs, signal: hookSignal });
      if (!result.success && !hookSignal.aborted) {
        const message = `PreStopHook failed: ${result.message}`;
        recordAbout(surroundings, pod, { type: 'Warning', reason: 'FailedPreStopHook', message });
      }
    }
    if (signal.aborted) return;
    const leastSeconds = hook ? Math.min(leastGraceSeconds, graceSeconds) : 0;
    await ask(Math.max(leastSeconds, (endsAtMs - clock.monotonicMs()) / 1000));
  };

  return {
    done: run(),
    hurry(seconds) {
      const atMs = clock.monotonicMs() + seconds * 1000;
      if (atMs >= endsAtMs) return;
      endsAtMs = atMs;
      graceSeconds = seconds;
      hurried.abort();
      if (!isAsked) return;
      ask(seconds).catch((error: unknown) =>
        logger.warn('a container did not stop sooner', { container: containerId, reason: messageOf(error) }),
      );
    },
  };
}
