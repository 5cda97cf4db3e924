/** Reads and writes the files on the local machine for `compose cp`. */
import {
  accessSync,
  chmodSync,
  constants,
  createReadStream,
  createWriteStream,
  lchownSync,
  linkSync,
  lstatSync,
  lutimesSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readlinkSync,
  renameSync,
  symlinkSync,
} from 'node:fs';
import { dirname, join } from 'node:path';
import { Readable } from 'node:stream';
import { pipeline } from 'node:stream/promises';
import { removeOwnTree } from '@flotilla/base';
import { type Entry, copyFailure } from './cp-entries.ts';

/**
 * Lists the entries of a local file or directory tree, without following symbolic links. Throws if a file is
 * unreadable, so that the copy fails before anything is sent.
 */
export function listEntries(root: string, warn: (message: string) => void, path = ''): readonly Entry[] {
  const file = path === '' ? root : join(root, path);
  const stats = lstatSync(file);
  const { uid, gid, mtime, size } = stats;
  const read = () => (size === 0 ? Readable.from([]) : createReadStream(file, { end: size - 1 }));
  const common = { path, uid, gid, mtime, size, read, mode: stats.mode & 0o7777 };
  if (stats.isSymbolicLink()) return [{ ...common, type: 'symlink', target: readlinkSync(file) }];
  if (stats.isDirectory()) {
    const children = readdirSync(file).flatMap((name) => listEntries(root, warn, join(path, name)));
    return [{ ...common, type: 'directory' }, ...children];
  }
  if (!stats.isFile()) {
    warn(`${file} is left out: it is a device, a socket or a FIFO`);
    return [];
  }
  accessSync(file, constants.R_OK);
  return [{ ...common, type: 'file' }];
}

export interface WriteOptions {
  /** Whether the copied files keep the owners that they had in the container. */
  readonly keepsOwners: boolean;
}

/**
 * Writes entries to `destination`, merging them into existing directories. The entries are first staged in a temporary
 * directory, so an interrupted copy changes nothing. No entry is written through a symbolic link, and setuid and setgid
 * bits are removed.
 * @throws OperatingError `COMPOSE_COPY_FAILED` if a directory would replace a file or the reverse; nothing is changed
 *   in that case
 */
export async function writeEntries(
  entries: AsyncIterable<Entry>,
  destination: string,
  { keepsOwners }: WriteOptions,
): Promise<void> {
  const isDirectory = lstatSync(destination, { throwIfNoEntry: false })?.isDirectory() === true;
  const temporary = mkdtempSync(join(isDirectory ? destination : dirname(destination), '.flotilla-cp-'));
  try {
    const staged = join(temporary, 'root');
    const written = await stage(entries, staged);
    const moves = planMoves(staged, destination, written);
    for (const path of moves) renameSync(join(staged, path), join(destination, path));
    const moved = new Set(moves);
    const isNew = (path: string): boolean => moved.has(path) || (path !== '' && isNew(parentOf(path)));
    // Set owners, modes and times in reverse order, so that a directory is handled after its contents, because its mode
    // may be read-only. Directories that already existed are left unchanged.
    for (const { path, type, mode, uid, gid, mtime } of [...written.values()].reverse()) {
      if (!isNew(path)) continue;
      const file = join(destination, path);
      if (keepsOwners) lchownSync(file, uid, gid);
      if (type !== 'symlink') chmodSync(file, mode & 0o777);
      lutimesSync(file, mtime, mtime);
    }
  } finally {
    await removeOwnTree(temporary);
  }
}

const parentOf = (path: string): string => path.slice(0, Math.max(0, path.lastIndexOf('/')));

/**
 * Writes the entries below the staging path `root`, and returns them by path. Each entry must be new, and its parent
 * must be a directory that an earlier entry created.
 */
async function stage(entries: AsyncIterable<Entry>, root: string): Promise<ReadonlyMap<string, Entry>> {
  const written = new Map<string, Entry>();
  for await (const entry of entries) {
    const { path, type, target = '' } = entry;
    const hasParent = path === '' || written.get(parentOf(path))?.type === 'directory';
    if (!hasParent || written.has(path) || (type === 'link' && written.get(target)?.type !== 'file'))
      throw copyFailure(`the container sent an invalid archive: ${path} is out of place`);
    const file = join(root, path);
    if (type === 'directory') mkdirSync(file, 0o700);
    else if (type === 'symlink') symlinkSync(target, file);
    else if (type === 'link') linkSync(join(root, target), file);
    else await pipeline(entry.read(), createWriteStream(file, { flags: 'wx', mode: 0o600 }));
    written.set(path, entry);
  }
  if (written.size === 0) throw copyFailure('there is nothing to copy');
  return written;
}

/**
 * Returns the paths to move from the staging directory to the destination: each directory that the destination lacks,
 * as a whole, and each other file.
 */
function planMoves(
  staged: string,
  destination: string,
  written: ReadonlyMap<string, Entry>,
  path = '',
): readonly string[] {
  const file = join(destination, path);
  const present = lstatSync(file, { throwIfNoEntry: false });
  const isDirectory = written.get(path)?.type === 'directory';
  if (present && present.isDirectory() !== isDirectory)
    throw copyFailure(`can't replace ${file} with a ${isDirectory ? 'directory' : 'file'}; nothing was copied`);
  if (!present || !isDirectory) return [path];
  return readdirSync(join(staged, path)).flatMap((name) => planMoves(staged, destination, written, join(path, name)));
}
