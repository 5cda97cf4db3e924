/**
 * Paths that a pod names within its volumes. None leads out, by `..` or by a symlink that a container left there, and
 * nothing outside is even looked up: the outcome would tell the pod what exists on the host. A running container may
 * swap in a symlink at any moment, so a path is walked by descriptors, and the kernel follows no link.
 */
import {
  chmodSync,
  closeSync,
  constants,
  lstatSync,
  mkdirSync,
  openSync,
  readlinkSync,
  realpathSync,
  statSync,
} from 'node:fs';
import { join, normalize, relative, resolve } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { O_PATH, isBelow } from '@flotilla/linux';

/** Parts and symlinks of one path. */
const maxSteps = 256;

/** @throws OperatingError `CONTAINER_CONFIG` */
export function insideVolume(path: string): string {
  const plain = normalize(path);
  if (plain === '..' || plain.startsWith('../') || plain.startsWith('/')) {
    throw new OperatingError('CONTAINER_CONFIG', `the path "${path}" lies outside the volume`);
  }
  return plain;
}

/**
 * The host path, without symlinks, of the part of a volume that a container sees. Missing directories are created with
 * the mode of the volume's own.
 * @throws OperatingError `CONTAINER_CONFIG`
 */
export function prepareSubPath(volume: string, subPath: string): string {
  try {
    return withResolved(volume, subPath, ({ path }) => path, { creates: true });
  } catch (error) {
    if (error instanceof OperatingError) throw error;
    const message = `failed to create subPath directory "${subPath}": ${errorMessageOf(error)}`;
    throw new OperatingError('CONTAINER_CONFIG', message, { cause: error });
  }
}

interface Resolved {
  /** The host path, without symlinks. */
  readonly path: string;
  /** A path that names the file whatever is renamed meanwhile. Undefined if there is no such file. */
  readonly pinned: string | undefined;
}

/** @throws OperatingError `CONTAINER_CONFIG`, and Node's own errors */
export function withResolved<T>(
  directory: string,
  within: string,
  use: (file: Resolved) => T,
  { creates = false } = {},
): T {
  const volume = realpathSync(directory);
  const cursor = createCursor();
  try {
    let [path, pinned, pending] = [volume, volume, partsOf(insideVolume(within))];
    for (let steps = 0, name = pending.shift(); name !== undefined; steps++, name = pending.shift()) {
      if (steps === maxSteps) throw refusal(within, 'has too many parts or symlinks');
      const entry = join(pinned, name);
      const found = lstatSync(entry, { throwIfNoEntry: false });
      if (found?.isSymbolicLink() === true) {
        const target = resolve(path, readlinkSync(entry), pending.join('/'));
        if (!isBelow(target, volume)) throw refusal(within, 'escapes the volume through a symlink');
        [path, pinned, pending] = [volume, volume, partsOf(relative(volume, target))];
        continue;
      }
      if (!found && !creates) return use({ path: join(path, name, pending.join('/')), pinned: undefined });
      if (!found) mkdirSync(entry);
      [path, pinned] = [join(path, name), cursor.moveTo(entry)];
      // The dot fails for anything but a directory.
      if (!found) chmodSync(`${pinned}/.`, statSync(volume).mode & 0o7777);
    }
    return use({ path, pinned });
  } finally {
    cursor.close();
  }
}

/** Holds one file at a time, without opening it: that could act on a device that a container has put there. */
function createCursor() {
  let fd: number | undefined;
  const close = (): void => void (fd !== undefined && closeSync(fd));
  const moveTo = (path: string): string => {
    // Other systems have the process runtime only, whose pods are trusted.
    if (process.platform !== 'linux') return path;
    const next = openSync(path, O_PATH | constants.O_NOFOLLOW);
    close();
    fd = next;
    return `/proc/self/fd/${fd}`;
  };
  return { moveTo, close };
}

function partsOf(path: string): string[] {
  return path.split('/').filter((part) => part !== '' && part !== '.');
}

function refusal(path: string, problem: string): OperatingError {
  return new OperatingError('CONTAINER_CONFIG', `the path "${path}" ${problem}`);
}
