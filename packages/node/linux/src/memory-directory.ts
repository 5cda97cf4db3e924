/**
 * The counterpart in memory of a directory on disk, for files that must never reach a disk. It lies in the machine's
 * /dev/shm, where it outlives its process, and the next process finds it by the path of the directory on disk. Once that
 * process and that directory are both gone, the next user of this module removes it.
 */
import { createHash } from 'node:crypto';
import { chmodSync, existsSync, lstatSync, mkdtempSync, readdirSync, readlinkSync, rmSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { isRecord, markHandled } from '@flotilla/base';
import { readJson, writeJson } from './atomic-file.ts';
import { type ProcessIdentity, identifyChild, isRunning } from './process-table.ts';
import { removeTree } from './remove-tree.ts';

export interface MemoryDirectory {
  /** Creates the directory when it is first needed. */
  path(): string;
  /** The paths of its entries, by name. */
  entries(): ReadonlyMap<string, string>;
  /** Removes the directory unless it has entries. */
  removeIfEmpty(): void;
}

interface Owner {
  readonly directory: string;
  /** The path of the directory means nothing in another mount namespace. */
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

/** Returns undefined on a machine without /dev/shm, such as macOS. */
export function openMemoryDirectory(onDisk: string, mode = 0o700): MemoryDirectory | undefined {
  if (process.platform !== 'linux' || !existsSync(sharedMemory)) return undefined;
  const owner: Owner = {
    directory: resolve(onDisk),
    mountNamespace: readlinkSync('/proc/self/ns/mnt'),
    process: identifyChild(process.pid),
  };
  // The rest of the name is random, so that no other user can take it first.
  const prefix = prefixOf(onDisk);
  const claim = (path: string): string => {
    chmodSync(path, mode);
    writeJson(join(path, ownerFile), owner);
    return path;
  };
  const all = ownMemoryDirectories();
  let known = all.find((path) => path.startsWith(prefix));
  if (known !== undefined) claim(known);
  // A removal that fails is tried again by the next process.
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
      // When systemd removes the user's files, it leaves a directory that has those of subordinate ids.
      return existsSync(join(known, ownerFile)) ? known : claim(known);
    },
    entries,
    removeIfEmpty() {
      const path = existing();
      if (path !== undefined && entries().size === 0) rmSync(path, { recursive: true, force: true });
    },
  };
}

/** Removes the counterparts of all directories below `root`. The processes that used them must have ended. */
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

/** Two machines may share /dev/shm and have different directories at one path, as containers do. */
function prefixOf(directory: string): string {
  const identity = `${resolve(directory)}\n${lstatSync(directory).ino}`;
  return `${commonPrefix}${createHash('sha256').update(identity).digest('hex').slice(0, 16)}-`;
}

function isAbandoned(path: string, { mountNamespace }: Owner): boolean {
  const owner = ownerOf(path);
  return owner?.mountNamespace === mountNamespace && !isRunning(owner.process) && !existsSync(owner.directory);
}

/** Checks the owner, because any user can create names in /dev/shm. */
function isOwnDirectory(path: string): boolean {
  const found = lstatSync(path, { throwIfNoEntry: false });
  return found?.isDirectory() === true && found.uid === process.getuid?.();
}
