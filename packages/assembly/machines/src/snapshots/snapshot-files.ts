/**
 * Lists and names a server's snapshots of the store, which are the files `snapshots/TIME.db` in its state directory.
 * One that a person has saved is named `TIME.saved.db`, and never expires.
 *
 * Version 0.1.0 named both kinds alike. So until a directory has been marked, all its snapshots count as saved.
 */
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { replaceFile } from '@flotilla/base/atomic-file';
import { syncDirectoryNow } from '@flotilla/base/sync-directory';

export interface Snapshot {
  readonly file: string;
  readonly takenMs: number;
  readonly sizeBytes: number;
  readonly isSaved: boolean;
}

const markerFile = (directory: string): string => join(directory, '.marked');

/** Returns the snapshots in a directory, oldest first. */
export function listSnapshots(directory: string): readonly Snapshot[] {
  const isMarked = existsSync(markerFile(directory));
  const snapshots = (existsSync(directory) ? readdirSync(directory) : []).flatMap((name) => {
    const [, hour, minute, second, saved] = /^(.{13})-(..)-([\d.]+Z)(\.saved)?\.db$/.exec(name) ?? [];
    const [file, takenMs] = [join(directory, name), Date.parse(`${hour}:${minute}:${second}`)];
    return takenMs >= 0
      ? { file, takenMs, sizeBytes: statSync(file).size, isSaved: saved !== undefined || !isMarked }
      : [];
  });
  return snapshots.sort((a, b) => a.takenMs - b.takenMs);
}

/**
 * Returns the path for a new snapshot taken at `nowMs`. The file name includes milliseconds only if a snapshot from the
 * same second exists, which must not be overwritten. Also prepares the directory, and removes partial
 * files of interrupted snapshots.
 */
export function snapshotFile(directory: string, nowMs: number, { isSaved = false } = {}): string {
  prepareSnapshotDirectory(directory);
  for (const name of readdirSync(directory).filter((one) => one.endsWith('.db.part'))) rmSync(join(directory, name));
  const time = new Date(nowMs).toISOString().replaceAll(':', '-');
  const suffix = isSaved ? '.saved.db' : '.db';
  const file = join(directory, time.replace(/\.\d+/, '') + suffix);
  return existsSync(file) ? join(directory, time + suffix) : file;
}

/** Creates the directory. Once, it also marks the snapshots that are there as saved. */
export function prepareSnapshotDirectory(directory: string): void {
  if (existsSync(markerFile(directory))) return;
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  for (const { file } of listSnapshots(directory).filter((one) => !one.file.endsWith('.saved.db'))) {
    const saved = file.replace(/db$/, 'saved.db');
    // Two snapshots may be from the same second.
    renameSync(file, existsSync(saved) ? file.replace(/(?:[.]\d+)?Z[.]db$/, '.0Z.saved.db') : saved);
  }
  syncDirectoryNow(directory);
  replaceFile(markerFile(directory), '', { flush: true });
}
