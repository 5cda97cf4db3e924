/** Empty directories: below the pod's own directory, or in memory with a link in their place. */
import { chmodSync, existsSync, mkdirSync, realpathSync } from 'node:fs';
import type { EmptyDirVolumeSource } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { PodDirectories } from './pod-directories.ts';

export interface EmptyDirPlace {
  readonly directories: PodDirectories;
  /** The pod's uid. */
  readonly uid: string;
  readonly name: string;
}

/** @throws OperatingError `VOLUME_UNSUPPORTED` */
export function prepareEmptyDir({ medium = '' }: EmptyDirVolumeSource, place: EmptyDirPlace): string {
  const { directories, uid, name } = place;
  if (medium !== '' && medium !== 'Memory') {
    throw new OperatingError('VOLUME_UNSUPPORTED', `emptyDir medium ${medium} is not supported`);
  }
  const path = medium === '' ? directories.volumeOnDisk(uid, name) : directories.volumeInMemory(uid, name);
  if (path === undefined) throw new OperatingError('VOLUME_UNSUPPORTED', 'emptyDir medium Memory needs /dev/shm');
  return existsSync(path) ? realpathSync(path) : makeOpenDirectory(path);
}

/** Containers may have any user. */
function makeOpenDirectory(path: string): string {
  mkdirSync(path, { recursive: true });
  chmodSync(path, 0o777);
  return path;
}
