/**
 * Finds the files that a container without kept ids has written to a hostPath with the user's uid. They belong to the subordinate id that
 * root has in a container with kept ids, so such a container could not write to them. Only their age tells them from that root's own files.
 */
import { type Stats, existsSync, lstatSync, opendirSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { errorCodeOf } from '@flotilla/base';

/** A hostPath may be a whole disk, so the search ends after this many entries. It goes level by level. */
const maxEntries = 5_000;

interface FormerFiles {
  /** Their owner, as this process sees it. */
  readonly uid: number;
  /** When a container first kept the user's ids, in milliseconds since the epoch. */
  readonly beforeMs: number;
}

/** Returns the time of the first call with this file. */
export function readOrRecordFirstUse(file: string): number {
  if (!existsSync(file)) writeFileSync(file, '');
  return statSync(file).mtimeMs;
}

/** A hostPath that itself belongs to the subordinate id counts whatever its age: an entrypoint has taken it over. */
export function hasFormerFiles(path: string, { uid, beforeMs }: FormerFiles): boolean {
  const top = statSync(path);
  if (top.uid === uid) return true;
  const directories = top.isDirectory() ? [path] : [];
  let count = 0;
  // The iteration also visits the directories that it adds.
  for (const directory of directories) {
    for (const { entry, stats } of entriesOf(directory)) {
      if (stats.uid === uid && (stats.birthtimeMs || stats.ctimeMs) < beforeMs) return true;
      if (++count === maxEntries) return false;
      // A hidden directory may hold the state of a cluster or of another engine, whose files are not this container's.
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
    // The directory is another user's, or a container has just removed it.
    if (!['EACCES', 'ENOENT', 'ENOTDIR'].includes(errorCodeOf(error) ?? '')) throw error;
  }
}
