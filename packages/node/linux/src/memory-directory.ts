/**
 * A memory directory is a directory in the machine's /dev/shm that is paired with a directory on disk. It holds files
 * that must never be written to disk. It outlives the process that created it, and the next process finds it by the
 * path of the directory on disk. Once both the process and the directory on disk no longer exist, the next process that
 * opens a memory directory removes the abandoned one.
 */
import { createHash } from 'node:crypto';
import { chmodSync, existsSync, lstatSync, mkdtempSync, readdirSync, readlinkSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { isRecord, markHandled, removeIfEmpty } from '@flotilla/base';
import { readJson, writeJson } from './atomic-file.ts';
import { type ProcessIdentity, identifyChild, isRunning } from './process-table.ts';
import { removeTree } from './remove-tree.ts';

export interface MemoryDirectory {
  /** Returns the path of the memory directory, and creates the directory if it does not exist yet. */
  path(): string;
  /** Returns the entries of the memory directory, as a map from name to path. */
  entries(): ReadonlyMap<string, string>;
  /** Removes the directory unless it has entries. */
  removeIfEmpty(): void;
}

interface Owner {
  readonly directory: string;
  /**
   * The mount namespace of the process that owns the memory directory. The path in `directory` is meaningful only in
   * that namespace.
   */
  readonly mountNamespace: string;
  readonly process: ProcessIdentity;
}

const sharedMemory = '/dev/shm';
const commonPrefix = join(sharedMemory, 'flotilla-memory-');
const ownerFile = '.owner.json';

/** True for a path in any memory directory. */
export function isInMemoryDirectory(path: string): boolean {
  return path.startsWith(commonPrefix);
}

/**
 * Opens the directory in /dev/shm that is paired with the directory `onDisk`, and removes any such directories that
 * were abandoned. Returns undefined on a machine without /dev/shm, such as macOS.
 */
export function openMemoryDirectory(onDisk: string, mode = 0o700): MemoryDirectory | undefined {
  if (process.platform !== 'linux' || !existsSync(sharedMemory)) return undefined;
  const owner: Owner = {
    directory: resolve(onDisk),
    mountNamespace: readlinkSync('/proc/self/ns/mnt'),
    process: identifyChild(process.pid),
  };
  // Only the prefix of the name is fixed. The rest is random, so that no other user can create the directory first.
  const prefix = prefixOf(onDisk);
  const claim = (path: string): string => {
    chmodSync(path, mode);
    writeJson(join(path, ownerFile), owner);
    return path;
  };
  const all = ownMemoryDirectories();
  let known = all.find((path) => path.startsWith(prefix));
  if (known !== undefined) claim(known);
  // Errors are ignored, because the next process retries a removal that failed.
  for (const path of all.filter((one) => isAbandoned(one, owner))) markHandled(removeTree(path));
  const existing = (): string | undefined => (known !== undefined && isOwnDirectory(known) ? known : undefined);
  const entries = (): ReadonlyMap<string, string> => {
    const path = existing();
    if (path === undefined) return new Map();
    const names = readdirSync(path).filter((name) => name !== ownerFile);
    return new Map(names.map((name) => [name, join(path, name)]));
  };
  return {
    path() {
      known = existing() ?? mkdtempSync(prefix);
      // The directory may exist without the file that names its owning process, so write that file again if needed.
      // When systemd removes the user's files from /dev/shm, it deletes that file but keeps a directory that still
      // contains files of subordinate IDs.
      return existsSync(join(known, ownerFile)) ? known : claim(known);
    },
    entries,
    removeIfEmpty() {
      const path = existing();
      if (path === undefined || entries().size > 0) return;
      rmSync(join(path, ownerFile), { force: true });
      removeIfEmpty(path);
    },
  };
}

/**
 * Removes the memory directories of all on-disk directories below `root`. The processes that used them must have
 * exited.
 */
export async function removeMemoryDirectoriesBelow(root: string): Promise<void> {
  for (const path of ownMemoryDirectories()) {
    const directory = ownerOf(path)?.directory;
    const isBelow = directory?.startsWith(`${resolve(root)}/`) === true && existsSync(directory);
    if (isBelow && path.startsWith(prefixOf(directory))) await removeTree(path);
  }
}

function ownMemoryDirectories(): readonly string[] {
  return (existsSync(sharedMemory) ? readdirSync(sharedMemory) : [])
    .map((name) => join(sharedMemory, name))
    .filter((path) => isInMemoryDirectory(path) && isOwnDirectory(path));
}

function ownerOf(path: string): Owner | undefined {
  return readJson(join(path, ownerFile), (value): value is Owner => isRecord(value));
}

/**
 * Returns the path prefix of the directory in /dev/shm that belongs to a directory on disk. The prefix depends on the
 * inode number as well as the path. Machines that are themselves containers may share /dev/shm, yet have different
 * directories at the same path.
 */
function prefixOf(directory: string): string {
  const identity = `${resolve(directory)}\n${lstatSync(directory).ino}`;
  return `${commonPrefix}${createHash('sha256').update(identity).digest('hex').slice(0, 16)}-`;
}

function isAbandoned(path: string, { mountNamespace }: Owner): boolean {
  const owner = ownerOf(path);
  return owner?.mountNamespace === mountNamespace && !isRunning(owner.process) && !existsSync(owner.directory);
}

/**
 * Returns true if the path is a directory that this user owns. The owner matters because any user can create entries in
 * /dev/shm.
 */
function isOwnDirectory(path: string): boolean {
  const found = lstatSync(path, { throwIfNoEntry: false });
  return found?.isDirectory() === true && found.uid === process.getuid?.();
}
