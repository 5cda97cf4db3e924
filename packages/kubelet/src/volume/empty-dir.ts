/** Empty directories: below the pod's own directory, or in memory with a link in their place. */
import { chmodSync, existsSync, mkdirSync, realpathSync, rmSync, symlinkSync } from 'node:fs';
import { dirname, join } from 'node:path';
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
  const path = join(directories.onDisk, uid, 'volumes', name);
  if (medium === '') return existsSync(path) ? realpathSync(path) : makeOpenDirectory(path);
  if (medium !== 'Memory') {
    throw new OperatingError('VOLUME_UNSUPPORTED', `emptyDir medium ${medium} is not supported`);
  }
  const target = join(directories.inMemory(), uid, name);
  if (existsSync(target) && existsSync(path)) return target;
  makeOpenDirectory(target);
  mkdirSync(dirname(path), { recursive: true });
  // A link from before the machine's last boot points to nothing.
  rmSync(path, { force: true });
  symlinkSync(target, path);
  return target;
}

/** Containers may have any user. */
function makeOpenDirectory(path: string): string {
  mkdirSync(path, { recursive: true });
  chmodSync(path, 0o777);
  return path;
}
