/**
 * Removes what a pod no longer needs on the node: its dead containers while the pod runs, and all its containers and
 * files once the pod is deleted.
 */
import type { Pod } from '@flotilla/api';
import type { RuntimeService } from '@flotilla/cri';
import type { DeviceManager } from '../devices/device-manager.ts';
import type { Replicas } from '../docker/hooks.ts';
import type { NodeClaims } from '../dra/node-claims.ts';
import { podIdentityOf } from '../pod/pod-identity.ts';
import type { PodLogs } from '../pod/pod-logs.ts';
import { containerAttempts, readPodView } from '../pod/pod-view.ts';
import type { CsiVolumes } from '../volume/csi-volumes.ts';
import type { PodDirectories } from '../volume/pod-directories.ts';

export interface PodCleanup {
  /**
   * Removes a pod's old containers, their logs and its unused sandboxes. Keeps the newest attempts of each container,
   * and the newest sandbox.
   */
  removeDeadContainers(pod: Pod): Promise<void>;
  /**
   * Releases the devices of a pod whose containers have stopped, so that other pods can use them. Rejects if a DRA
   * driver fails to release a claim.
   */
  releaseDevices(pod: Pod): Promise<void>;
  /**
   * Removes the pod's sandboxes, containers, volumes and logs. The caller must have unmounted the pod's CSI volumes.
   */
  removePod(pod: Pod): Promise<void>;
  /**
   * Removes the volumes, logs and device allocations of pods that were deleted while the kubelet was not running. Also
   * removes the Docker replicas that are no longer needed.
   */
  removeOrphanedFiles(isOrphan: (uid: string) => boolean): Promise<void>;
}

export interface PodCleanupOptions {
  readonly runtime: RuntimeService;
  readonly directories: PodDirectories;
  readonly csi: Pick<CsiVolumes, 'tearDownOrphans'>;
  readonly devices: Pick<DeviceManager, 'release'>;
  readonly claims: Pick<NodeClaims, 'release' | 'releaseOrphans'>;
  readonly replicas: Replicas;
  readonly logs: PodLogs;
}

/** How many attempts of each container are kept: the newest, and the one before it for `kubectl logs --previous`. */
const keptAttempts = 2;

export function createPodCleanup({
  runtime,
  directories,
  csi,
  devices,
  claims,
  replicas,
  logs,
}: PodCleanupOptions): PodCleanup {
  return {
    async removeDeadContainers(pod) {
      const view = await readPodView(runtime, podIdentityOf(pod).uid);
      for (const name of new Set(view.containers.map((container) => container.name))) {
        for (const { id, attempt, state } of containerAttempts(view, name).slice(keptAttempts)) {
          if (state === 'CONTAINER_RUNNING') continue;
          await runtime.removeContainer({ container_id: id });
          logs.removeContainer(podIdentityOf(pod), { id, name, attempt });
        }
      }
      const used = new Set(view.containers.map(({ sandboxId }) => sandboxId));
      for (const { id, ready } of view.sandboxes.slice(1)) {
        if (ready || !used.has(id)) await runtime.removePodSandbox({ pod_sandbox_id: id });
      }
    },
    async releaseDevices(pod) {
      const { uid } = podIdentityOf(pod);
      devices.release((one) => one === uid);
      await claims.release(uid);
    },
    async removePod(pod) {
      const { uid } = podIdentityOf(pod);
      const { sandboxes } = await readPodView(runtime, uid);
      for (const { id } of sandboxes) await runtime.removePodSandbox({ pod_sandbox_id: id });
      replicas.saveLogs((one) => one === uid);
      await logs.removePod(podIdentityOf(pod));
      await directories.remove(uid);
    },
    async removeOrphanedFiles(isOrphan) {
      devices.release(isOrphan);
      claims.releaseOrphans(isOrphan);
      const mounted = await csi.tearDownOrphans(isOrphan);
      // Logs of a pod without a pod directory are assumed to belong to another kubelet, and are never removed. So a
      // pod's logs must be removed before its directory, here and in `removePod`.
      const orphans = new Set(directories.uids().filter(isOrphan));
      replicas.saveLogs((uid) => orphans.has(uid));
      await logs.removeOrphans((uid) => orphans.has(uid));
      for (const uid of orphans) if (isOrphan(uid) && !mounted.has(uid)) await directories.remove(uid);
      await replicas.removeUnwanted();
    },
  };
}
