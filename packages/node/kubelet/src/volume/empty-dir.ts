/**
 * Creates emptyDir volumes. A volume is either a subdirectory of the pod's directory, or a directory in memory with a
 * symlink to it in the pod's directory.
 */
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

/**
 * Creates an emptyDir volume if it does not exist yet, and returns its host path.
 * @throws OperatingError `VOLUME_UNSUPPORTED` if the medium is not available
 */
export function prepareEmptyDir({ medium = '' }: EmptyDirVolumeSource, place: EmptyDirPlace): string {
  const { directories, uid, name } = place;
  if (medium !== '' && medium !== 'Memory') {
    throw new OperatingError('VOLUME_UNSUPPORTED', `emptyDir medium ${medium} is not supported`);
  }
  const path = medium === '' ? directories.volumeOnDisk(uid, name) : directories.volumeInMemory(uid, name);
  if (path === undefined) throw new OperatingError('VOLUME_UNSUPPORTED', 'emptyDir medium Memory needs /dev/shm');
  return existsSync(path) ? realpathSync(path) : makeOpenDirectory(path);
}

/** Creates a world-writable directory, because containers may run as any user. */
function makeOpenDirectory(path: string): string {
  mkdirSync(path, { recursive: true });
  chmodSync(path, 0o777);
  return path;
}
