/**
 * Decides which paths `flotilla files` may modify. The command handles files owned by the user's subordinate IDs.
 * Volumes, images and the storage of other container engines also contain such files, and must be left alone.
 */
import { existsSync, realpathSync } from 'node:fs';
import { homedir } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import { stateHome } from '@flotilla/cluster';
import { type SubordinateFiles, hasSubordinateIds, isBelow, subordinateIdsRemedy } from '@flotilla/linux';
import { defaultImageDirectory } from '@flotilla/oci';
import { listedClusters } from './project-clusters.ts';

const refusal = (message: string): OperatingError => new OperatingError('INVALID_OPTIONS', message);

/**
 * Validates a path given to `flotilla files`, and returns it together with the storage directories to skip.
 * @throws OperatingError `INVALID_OPTIONS` if the path is missing or unsafe, or the user has no subordinate IDs
 */
export function selectSubordinateFiles(given: string, uid: number | undefined): SubordinateFiles {
  if (process.getuid?.() === 0) throw refusal('root has no subordinate ids, and can use rm and chown');
  if (!hasSubordinateIds()) throw refusal(`you have no subordinate ids: ${subordinateIdsRemedy()}`);
  if (given === '') throw refusal('a path is empty');
  const path = resolve(given);
  const real = resolveLinks(path);
  // Reject a path that contains a symlink, because a container may have planted it.
  if (real !== path) throw refusal(`${given} leads through a symlink to ${real}: if you mean that, name it`);
  if (isBelow(existsSync(homedir()) ? realpathSync(homedir()) : '/', path) || path === '/')
    throw refusal(`${path} contains your home directory: name the directory that a container has written to`);
  const skipped = storageDirectories();
  const storage = skipped.find((directory) => isBelow(path, directory));
  if (storage !== undefined && !/\/nodes\/[^/]+\/host-paths\/./.test(path)) {
    const remedy = 'delete the claim or the image, or destroy the cluster';
    throw refusal(`${path} belongs to the volumes and images in ${storage}: ${remedy}`);
  }
  return { path, uid, skipped };
}

function resolveLinks(path: string): string {
  try {
    return realpathSync(path);
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') throw refusal(`${path} does not exist`);
    if (errorCodeOf(error) === 'EACCES')
      throw refusal(`a directory above ${path} is closed to you: name that directory`);
    throw error;
  }
}

function storageDirectories(): readonly string[] {
  const dataHome = dirname(dirname(defaultImageDirectory()));
  // Podman, Docker and nerdctl store their data in these directories.
  const engines = ['containers', 'docker', 'containerd', 'nerdctl'].map((name) => join(dataHome, name));
  // List each cluster's volumes directory separately, because it may be a symlink to another disk.
  const clusters = listedClusters().flatMap(({ root, volumes }) => [root, volumes]);
  return [stateHome(), ...clusters, defaultImageDirectory(), ...engines]
    .filter((path) => existsSync(path))
    .map((path) => realpathSync(path));
}
