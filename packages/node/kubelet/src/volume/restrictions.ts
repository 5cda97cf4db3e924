/** Keeps a pod from mounting a PersistentVolume in a way that the volume forbids. */
import { existsSync, mkdirSync, readdirSync, rmdirSync } from 'node:fs';
import { join } from 'node:path';
import type { PersistentVolume } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { PodDirectories } from './pod-directories.ts';

/** A pod's directory of this name has an entry for each ReadWriteOncePod volume, and outlasts the kubelet. */
const reservationsName = 'flotilla~exclusive';

/**
 * Reserves a ReadWriteOncePod volume for a pod. The scheduler checks that mode too, but a pod can name its own node.
 * @throws OperatingError `MOUNT_FAILED` if another pod has the volume
 */
export function reserveIfExclusive(
  directories: PodDirectories,
  uid: string,
  { metadata, spec }: PersistentVolume,
): void {
  if (!spec.accessModes?.includes('ReadWriteOncePod')) return;
  const reservationOf = (pod: string): string => join(directories.volumeOnDisk(pod, reservationsName), metadata.name);
  if (directories.uids().some((other) => other !== uid && existsSync(reservationOf(other)))) {
    const message = 'volume uses the ReadWriteOncePod access mode and is already in use by another pod';
    throw new OperatingError('MOUNT_FAILED', message);
  }
  mkdirSync(reservationOf(uid), { recursive: true });
}

export function releaseExclusiveVolumes(directories: PodDirectories, uid: string): void {
  const directory = directories.volumeOnDisk(uid, reservationsName);
  if (existsSync(directory)) for (const name of readdirSync(directory)) rmdirSync(join(directory, name));
}

/**
 * Only NFS and CSI volumes get their mount options. `nodev` needs no check, because the runtimes guard devices.
 * @throws OperatingError `MOUNT_FAILED` if another kind of volume has an option that restricts access
 */
export function checkMountOptions({ metadata, spec }: PersistentVolume): void {
  if (spec.nfs ?? spec.csi) return;
  const options = (spec.mountOptions ?? []).flatMap((list) => list.split(','));
  const restricting = options.find((option) => /^(?:ro|noexec|nosuid|nosymfollow)$/u.test(option.trim()));
  if (restricting === undefined) return;
  const message = `the mount option ${restricting} works only for nfs and csi volumes: remove it from the PersistentVolume ${metadata.name}`;
  throw new OperatingError('MOUNT_FAILED', message);
}
