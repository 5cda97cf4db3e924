/**
 * Safely resolves the paths that a pod specifies within its volumes, such as a subPath. No path can escape its volume,
 * whether through `..` or through a symlink that a container has created. Nothing outside the volume is even looked up,
 * because the result would reveal to the pod what exists on the host. A running container may swap in a symlink at any
 * moment, so a path is walked with file descriptors, and the kernel never follows a symlink.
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

/** The maximum number of path components and symlinks that are followed while one path is resolved. */
const maxSteps = 256;

/**
 * Normalizes a path that is relative to a volume.
 * @throws OperatingError `CONTAINER_CONFIG` if the path is absolute or leaves the volume through `..`
 */
export function insideVolume(path: string): string {
  const plain = normalize(path);
  if (plain === '..' || plain.startsWith('../') || plain.startsWith('/')) {
    throw new OperatingError('CONTAINER_CONFIG', `the path "${path}" lies outside the volume`);
  }
  return plain;
}

/**
 * Resolves a subPath of a volume to a host path without symlinks. Missing directories are created with the same mode as
 * the volume's root directory.
 * @throws OperatingError `CONTAINER_CONFIG` if the subPath escapes the volume or cannot be created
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
  /** The resolved host path, which contains no symlinks. */
  readonly path: string;
  /**
   * A path through an open descriptor (`/proc/self/fd/N` on Linux), which keeps referring to the same file even if
   * something is renamed. Undefined if the file does not exist.
   */
  readonly pinned: string | undefined;
}

/**
 * Resolves a path within a volume, and calls `use` while the resolved file is held by a descriptor. With `creates`,
 * missing directories are created. Node.js system errors are passed on.
 * @throws OperatingError `CONTAINER_CONFIG` if the path escapes the volume or has too many components
 */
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
      // The trailing `/.` makes `chmod` fail if a container has replaced the new directory with something else.
      if (!found) chmodSync(`${pinned}/.`, statSync(volume).mode & 0o7777);
    }
    return use({ path, pinned });
  } finally {
    cursor.close();
  }
}

/**
 * Creates a cursor that holds an O_PATH descriptor of one file at a time. O_PATH does not really open the file, which
 * matters because a container may have put a device node there.
 */
function createCursor() {
  let fd: number | undefined;
  const close = (): void => void (fd !== undefined && closeSync(fd));
  const moveTo = (path: string): string => {
    // Systems other than Linux have no O_PATH. The plain path is acceptable there, because they have only the process
    // runtime, whose pods are trusted.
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
