/**
 * Lists and names a server's snapshots of the store, which are the files `snapshots/TIME.db` in its state directory.
 */
import { existsSync, mkdirSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';

export interface Snapshot {
  readonly file: string;
  readonly takenMs: number;
  readonly sizeBytes: number;
}

/** Returns the snapshots in a directory, oldest first. */
export function listSnapshots(directory: string): readonly Snapshot[] {
  const snapshots = (existsSync(directory) ? readdirSync(directory) : []).flatMap((name) => {
    const takenMs = Date.parse(name.replace(/^(.{13})-(..)-([\d.]+Z)\.db$/, '$1:$2:$3'));
    const file = join(directory, name);
    return name.endsWith('Z.db') && takenMs >= 0 ? { file, takenMs, sizeBytes: statSync(file).size } : [];
  });
  return snapshots.sort((a, b) => a.takenMs - b.takenMs);
}

/**
 * Returns the path for a new snapshot taken at `nowMs`. The file name includes milliseconds only if a snapshot from the
 * same second exists, which must not be overwritten. Also creates the directory, and removes partial files of
 * interrupted snapshots.
 */
export function snapshotFile(directory: string, nowMs: number): string {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  for (const name of readdirSync(directory).filter((one) => one.endsWith('.db.part'))) rmSync(join(directory, name));
  const time = new Date(nowMs).toISOString().replaceAll(':', '-');
  const file = join(directory, `${time.replace(/\.\d+/, '')}.db`);
  return existsSync(file) ? join(directory, `${time}.db`) : file;
}
