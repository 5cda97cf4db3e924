/**
 * Terminates a pod gracefully. This file also has `stopSandbox`, which stops an orphaned sandbox without running hooks.
 */
import type { Container, Pod } from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import type { RuntimeService } from '@flotilla/cri';
import type { ContainerStops } from '../container/container-stops.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import { allContainers, isSidecar } from '../pod/pod-spec.ts';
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

/**
 * Creates the termination of a pod, which stops all containers within one grace period that starts now. Sidecars stop
 * last, in reverse start order.
 */
export function createPodTermination(pod: Pod, options: PodTerminationOptions): PodTermination {
  const { runtime, stops, clock } = options;
  let deadlineMs = clock.monotonicMs() + options.graceSeconds * 1000;

  const stopAll = async (containers: readonly Container[]): Promise<void> => {
    const view = await readPodView(runtime, podIdentityOf(pod).uid);
    const podAddress = view.sandboxes[0]?.address ?? '';
    const graceSeconds = Math.max(0, (deadlineMs - clock.monotonicMs()) / 1000);
    await Promise.all(
      containers.map(async (container) => {
        const running = containerAttempts(view, container.name).find(({ state }) => state === 'CONTAINER_RUNNING');
        if (!running) return;
        const message = `Stopping container ${container.name}`;
        await stops.stop({ pod, container, containerId: running.id, podAddress, graceSeconds, message });
      }),
    );
  };

  return {
    async run() {
      const sidecars = (pod.spec.initContainers ?? []).filter(isSidecar);
      await stopAll(allContainers(pod).filter((container) => !sidecars.includes(container)));
      for (const sidecar of sidecars.reverse()) await stopAll([sidecar]);
    },
    shorten(seconds) {
      deadlineMs = Math.min(deadlineMs, clock.monotonicMs() + seconds * 1000);
      stops.shorten(seconds);
    },
  };
}

/** Stops a sandbox and its containers without running their hooks. */
export async function stopSandbox(runtime: RuntimeService, sandboxId: string, graceSeconds: number): Promise<void> {
  const { containers } = await runtime.listContainers({ filter: { pod_sandbox_id: sandboxId } });
  await Promise.all(containers.map(({ id }) => runtime.stopContainer({ container_id: id, timeout: graceSeconds })));
  await runtime.stopPodSandbox({ pod_sandbox_id: sandboxId });
}
