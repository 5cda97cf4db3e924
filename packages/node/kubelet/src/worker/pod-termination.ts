/**
 * Terminates a pod gracefully. This file also has `stopSandbox`, which stops an orphaned sandbox without running hooks.
 */
import type { Container, Pod } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import type { RuntimeService } from '@flotilla/cri';
import type { ContainerStops } from '../container/container-stops.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { isSidecar } from '../pod/pod-spec.ts';
import { containerAttempts, readPodView } from '../pod/pod-view.ts';

export interface PodTermination {
  /** Stops the pod's containers, and resolves when none of them is running. It may be called again after a failure. */
  run(): Promise<void>;
  /** Shortens the remaining grace period to at most this many seconds. */
  shorten(graceSeconds: number): void;
}

export interface PodTerminationOptions {
  readonly runtime: RuntimeService;
  readonly stops: ContainerStops;
  readonly clock: Clock;
  readonly graceSeconds: number;
}

/** A container whose stop has failed may still run, so its sidecars wait for the end of the grace period. */
const untilDeadline = (): Promise<never> => new Promise(() => undefined);

/**
 * Creates the termination of a pod, which stops all containers within one grace period. All preStop
 * hooks begin at once. Sidecars get SIGTERM after the regular containers have exited, in reverse start order.
 */
export function createPodTermination(pod: Pod, options: PodTerminationOptions): PodTermination {
  const { runtime, stops, clock } = options;
  let maxSeconds = options.graceSeconds;
  let deadlineMs = Infinity;

  return {
    async run() {
      const view = await readPodView(runtime, podIdentityOf(pod).uid);
      const podAddress = view.sandboxes[0]?.address ?? '';
      // The grace period starts only now, so that a slow runtime can't use it up before the containers hear of it.
      deadlineMs = Math.min(deadlineMs, clock.monotonicMs() + maxSeconds * 1000);
      const graceSeconds = Math.max(0, (deadlineMs - clock.monotonicMs()) / 1000);
      const stop = async (container: Container, after?: Promise<unknown>): Promise<void> => {
        const running = containerAttempts(view, container.name).find(({ state }) => state === 'CONTAINER_RUNNING');
        if (!running) return;
        const message = `Stopping container ${container.name}`;
        await stops.stop({ pod, container, containerId: running.id, podAddress, graceSeconds, message, after });
      };
      const { containers, initContainers = [], ephemeralContainers = [] } = pod.spec;
      const ordered = containers.map((container) => stop(container));
      for (const sidecar of initContainers.filter(isSidecar).reverse())
        ordered.push(stop(sidecar, Promise.all(ordered).catch(untilDeadline)));
      const others = [...initContainers.filter((one) => !isSidecar(one)), ...ephemeralContainers];
      await Promise.all([...ordered, ...others.map((container) => stop(container))]);
    },
    shorten(seconds) {
      maxSeconds = Math.min(maxSeconds, seconds);
      if (deadlineMs < Infinity) deadlineMs = Math.min(deadlineMs, clock.monotonicMs() + seconds * 1000);
      stops.shorten(seconds);
    },
  };
}

/** Stops a sandbox and its containers without running their hooks. */
export async function stopSandbox(
  runtime: RuntimeService,
  sandboxId: string,
  graceSeconds: number,
  signal?: AbortSignal,
): Promise<void> {
  const { containers } = await runtime.listContainers({ filter: { pod_sandbox_id: sandboxId } });
  await Promise.all(
    containers.map(({ id }) =>
      runtime.stopContainer({ container_id: id, timeout: graceSeconds }, signal && { signal }),
    ),
  );
  signal?.throwIfAborted();
  await runtime.stopPodSandbox({ pod_sandbox_id: sandboxId });
}
