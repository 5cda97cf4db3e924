/** Applies `DockerOptions.mounts`. A tenant writes them, so each option is checked against the kind of its volume. */
import { statSync } from 'node:fs';
import { type Pod, type Volume, dockerOptionsOf, missingBindSource, quantityUnits } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { Mount } from '@flotilla/cri';

/**
 * Returns the mounts of the pod's first container with their options.
 * @throws OperatingError `CONTAINER_CONFIG` if an option does not suit its volume
 */
export function withMountOptions(mounts: readonly Mount[], pod: Pod): readonly Mount[] {
  const { mounts: byPath } = dockerOptionsOf(pod);
  if (!byPath) return mounts;
  const volumes = new Map(pod.spec.volumes?.map((volume) => [volume.name, volume]));
  const volumeAt = new Map(
    pod.spec.containers[0]?.volumeMounts?.map(({ mountPath, name }) => [mountPath, volumes.get(name)]),
  );
  return mounts.map((mount) => {
    const path = mount.container_path;
    const { flags, tmpfsMode: mode, owner, omitsSubmounts } = byPath[path] ?? {};
    const { emptyDir, secret, configMap, hostPath } = volumeAt.get(path) ?? {};
    if (omitsSubmounts && !hostPath)
      throw new OperatingError('CONTAINER_CONFIG', `${path} can't omit submounts: it is not the mount of a hostPath`);
    const changed = {
      ...mount,
      ...(flags && { flags }),
      ...(owner && { owner }),
      ...(omitsSubmounts && { omits_submounts: true }),
    };
    if (mode === undefined) {
      // In any other volume, a container could replace the file with a symlink to a file of the host.
      if (!owner || ((secret ?? configMap) && mount.is_sub_path && statSync(mount.host_path).isFile())) return changed;
      throw new OperatingError(
        'CONTAINER_CONFIG',
        `${path} can't have an owner: it is not a file of a Secret or ConfigMap`,
      );
    }
    if (emptyDir?.medium !== 'Memory')
      throw new OperatingError('CONTAINER_CONFIG', `the tmpfs ${path} is not the mount of a memory-backed emptyDir`);
    return { ...changed, tmpfs: { mode, size_bytes: quantityUnits(emptyDir.sizeLimit ?? '0') } };
  });
}

/** @throws OperatingError `MOUNT_FAILED` if the volume is a missing hostPath, and one of its mounts has `mustExist` */
export function checkBindSource(pod: Pod, { name, hostPath }: Volume): void {
  const { mounts } = dockerOptionsOf(pod);
  if (!hostPath || !mounts) return;
  const mustExist = pod.spec.containers[0]?.volumeMounts?.some(
    (one) => one.name === name && mounts[one.mountPath]?.mustExist,
  );
  if (mustExist && !statSync(hostPath.path, { throwIfNoEntry: false }))
    throw new OperatingError('MOUNT_FAILED', missingBindSource.describe(hostPath.path));
}
