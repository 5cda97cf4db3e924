/**
 * Mounts image volumes with `ctr`, because containerd's CRI has them only from version 2.1 on. The mount on the host is
 * needed until the container has started. Its snapshot, which is named after the mount point, keeps the image's layers
 * for as long as the container exists, even if the image is removed.
 */
import { realpath, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { OperatingError } from '@flotilla/base';
import type { Mount } from '@flotilla/cri';
import { isBelow } from '@flotilla/linux';
import { runCtr } from './ctr.ts';

const snapshotter = 'overlayfs';
const failure = { code: 'INVALID_CONTAINER', what: 'mount an image volume' };

/**
 * Mounts an image read-only at the empty directory `root`, and returns the path of the volume within it.
 * @throws OperatingError `INVALID_CONTAINER` if that fails, or if the image lacks the volume's directory
 */
export async function mountImageVolume(
  endpoint: string,
  { image, image_sub_path: subPath = '' }: Pick<Mount, 'image' | 'image_sub_path'>,
  root: string,
): Promise<string> {
  await runCtr(endpoint, ['images', 'mount', `--snapshotter=${snapshotter}`, '--', image?.image ?? '', root], failure);
  // The image can't change, so the path stays valid. One message for all causes reveals nothing about the host's files.
  const path = await realpath(join(root, subPath)).catch(() => '');
  if (isBelow(path, await realpath(root)) && (await stat(path)).isDirectory()) return path;
  throw new OperatingError(failure.code, `the image of a volume has no directory ${subPath}`);
}

/** Returns the labels with which a container keeps the snapshots of these mount points. */
export function snapshotLabels(roots: readonly string[]): Readonly<Record<string, string>> {
  return Object.fromEntries(
    roots.map((root, index) => [`containerd.io/gc.ref.snapshot.${snapshotter}/${index}`, root]),
  );
}

/** Ends the leases with which `ctr` would keep the snapshots for a day. Failures are harmless for that reason. */
export async function releaseSnapshots(endpoint: string, roots: readonly string[]): Promise<void> {
  for (const root of roots) await runCtr(endpoint, ['leases', 'delete', root], failure).catch(() => undefined);
}
