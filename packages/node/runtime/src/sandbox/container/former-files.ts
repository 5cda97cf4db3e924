/**
 * Detects hostPath files that would become unwritable if a container switched to the keep-id mapping, which gives the
 * host user the same uid inside the container (see `keep-id.ts`). Without keep-id, files that a container writes under
 * the user's uid belong to a subordinate ID on the host. With keep-id, that subordinate ID is the container's root, so
 * the user's uid can no longer write to them. Only their age distinguishes them from files that root wrote under
 * keep-id.
 */
import { type Stats, existsSync, lstatSync, opendirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorCodeOf } from '@flotilla/base';

/**
 * Maximum number of directory entries to examine, because a hostPath may be a whole disk. The search is breadth-first.
 */
const maxEntries = 5_000;

interface FormerFiles {
  /** The host uid, a subordinate ID, that owns the files to look for. */
  readonly uid: number;
  /**
   * The time at which a container first used the keep-id mapping (in which the host user has the same uid inside the
   * container), in milliseconds since the epoch. Only older files count.
   */
  readonly beforeMs: number;
}

/**
 * Returns the modification time of the file, and creates the file if it is missing. The result is therefore the time of
 * the first call.
 */
export function readOrRecordFirstUse(file: string): number {
  if (!existsSync(file)) writeFileSync(file, '');
  return statSync(file).mtimeMs;
}

/**
 * Returns true if a hostPath contains files that belong to `uid` and were created before `beforeMs`. If the hostPath
 * itself belongs to `uid`, its age does not matter, because an entrypoint has changed its owner.
 */
export function hasFormerFiles(path: string, { uid, beforeMs }: FormerFiles): boolean {
  const top = statSync(path);
  if (top.uid === uid) return true;
  const directories = top.isDirectory() ? [path] : [];
  let count = 0;
  // This is a breadth-first search: the loop also visits the directories that it appends to the array.
  for (const directory of directories) {
    for (const { entry, stats } of entriesOf(directory)) {
      if (stats.uid === uid && (stats.birthtimeMs || stats.ctimeMs) < beforeMs) return true;
      if (++count === maxEntries) return false;
      // Hidden directories are skipped, because they may hold the state of a cluster or of another container engine,
      // whose files do not belong to this container.
      if (stats.isDirectory() && stats.dev === top.dev && !entry.includes('/.', directory.length))
        directories.push(entry);
    }
  }
  return false;
}

function* entriesOf(directory: string): Generator<{ readonly entry: string; readonly stats: Stats }> {
  try {
    const handle = opendirSync(directory);
    try {
      for (let next = handle.readSync(); next; next = handle.readSync()) {
        const entry = join(directory, next.name);
        const stats = lstatSync(entry, { throwIfNoEntry: false });
        if (stats) yield { entry, stats };
      }
    } finally {
      handle.closeSync();
    }
  } catch (error) {
    // Skip a directory that belongs to another user, or that a container has just removed.
    if (!['EACCES', 'ENOENT', 'ENOTDIR'].includes(errorCodeOf(error) ?? '')) throw error;
  }
}
