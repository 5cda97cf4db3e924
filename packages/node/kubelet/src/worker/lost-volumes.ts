/**
 * Finds running containers whose memory-backed volumes were deleted by another program (see
 * `volume/memory-volumes.ts`).
 */
import type { Pod } from '@flotilla/api';
import type { RecordPodEvent } from '../pod/pod-events.ts';
import { findContainer } from '../pod/pod-spec.ts';
import type { ContainerView, PodView } from '../pod/pod-view.ts';
import type { PodVolumes } from '../volume/pod-volumes.ts';

/**
 * Returns a function that lists the containers that must be restarted because another program deleted one of their
 * memory-backed volumes, and records an Event for each loss. A container that would not be restarted (restartPolicy
 * Never, or an ephemeral container) is left running, because it may not need the volume.
 */
export function lostVolumeFinder(volumes: Pick<PodVolumes, 'takeLosses'>, recordEvent: RecordPodEvent) {
  /** Maps a container ID to the name of a volume that the container has lost. */
  const lost = new Map<string, string>();

  return (pod: Pod, { containers }: PodView): readonly ContainerView[] => {
    const losses = volumes.takeLosses(pod);
    const running = containers.filter(({ state }) => state === 'CONTAINER_RUNNING');
    return running.filter(({ id, name, startedAtMs }) => {
      const { volumeMounts = [], restartPolicy = pod.spec.restartPolicy } = findContainer(pod, name) ?? {};
      const volume = lost.get(id) ?? volumeMounts.find((mount) => startedAtMs < (losses.get(mount.name) ?? 0))?.name;
      if (volume === undefined) return false;
      const restarts =
        restartPolicy !== 'Never' && pod.spec.ephemeralContainers?.some((one) => one.name === name) !== true;
      if (!restarts || !lost.has(id)) {
        const remedy = restarts ? 'it will be restarted' : 'it is never restarted, so create the pod again';
        const message = `Another program has removed the volume "${volume}" of container ${name} from /dev/shm, as systemd does when a user who does not linger logs out; ${remedy}`;
        recordEvent(pod, { type: 'Warning', reason: 'VolumeLost', message });
      }
      lost.set(id, volume);
      return restarts;
    });
  };
}
