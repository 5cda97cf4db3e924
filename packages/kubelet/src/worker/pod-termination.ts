/**
 * Ends all containers of a pod within one grace period: sidecars after the others, in the reverse order of their start.
 */
import type { Container, Pod } from '@flotilla/api';
import { containersOf } from '../pod/pod-spec.ts';
import type { ContainerStops } from '../container/container-stops.ts';
import { isSidecar } from './plan.ts';
import { identityOf } from '../pod/pod-identity.ts';
import { attemptsOf, readPodView } from '../pod/pod-view.ts';
import type { PodSurroundings } from './surroundings.ts';

export interface PodEnd {
  /** Resolves when nothing of the pod runs any more. After a failure it may be called again. */
  run(): Promise<void>;
  /** Shortens the remaining grace period to at most this many seconds. */
  hurry(graceSeconds: number): void;
}

export interface PodEndRequest {
  readonly pod: Pod;
  readonly graceSeconds: number;
  readonly stops: ContainerStops;
}

/** Returns the grace period in the pod's spec. */
export function graceSecondsOf({ spec }: Pod): number {
  return spec.terminationGracePeriodSeconds ?? 30;
}

export function createPodEnd({ runtime, clock }: PodSurroundings, { pod, graceSeconds, stops }: PodEndRequest): PodEnd {
  const { uid } = identityOf(pod);
  let endsAtMs = clock.monotonicMs() + graceSeconds * 1000;

  const stopAll = async (containers: readonly Container[]): Promise<void> => {
    const view = await readPodView(runtime, uid);
    const podAddress = view.sandboxes[0]?.address ?? '';
    const remainingSeconds = Math.max(0, (endsAtMs - clock.monotonicMs()) / 1000);
    await Promise.all(
      containers.map(async (container) => {
        const running = attemptsOf(view, container.name).find(({ state }) => state === 'CONTAINER_RUNNING');
        if (!running) return;
        const message = `Stopping container ${container.name}`;
        const request = {
          pod,
          container,
          containerId: running.id,
          podAddress,
          graceSeconds: remainingSeconds,
          message,
        };
        await stops.stop(request);
      }),
    );
  };

  return {
    async run() {
      const sidecars = (pod.spec.initContainers ?? []).filter(isSidecar);
      await stopAll(containersOf(pod).filter((container) => !sidecars.includes(container)));
      for (const sidecar of sidecars.reverse()) await stopAll([sidecar]);
    },
    hurry(seconds) {
      endsAtMs = Math.min(endsAtMs, clock.monotonicMs() + seconds * 1000);
      stops.hurry(seconds);
    },
  };
}
