/** A server's snapshots of the store: `snapshots/TIME.db` in its state directory. */
import { existsSync, mkdirSync, readdirSync, rmSync, statSync } from 'node:fs';
import { join } from 'node:path';

export interface Snapshot {
  readonly file: string;
  readonly takenMs: number;
  readonly sizeBytes: number;
}

/** Oldest first. */
export function listSnapshots(directory: string): readonly Snapshot[] {
  return (existsSync(directory) ? readdirSync(directory).sort() : []).flatMap((name) => {
    const takenMs = Date.parse(name.replace(/^(.{13})-(..)-(..Z)\.db$/, '$1:$2:$3'));
    const file = join(directory, name);
    return name.endsWith('Z.db') && takenMs >= 0 ? { file, takenMs, sizeBytes: statSync(file).size } : [];
  });
}

/** The file for a snapshot of this time. Creates the directory, and removes what an interrupted snapshot has left. */
export function snapshotFile(directory: string, nowMs: number): string {
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  for (const name of readdirSync(directory).filter((one) => one.endsWith('.db.part'))) rmSync(join(directory, name));
  return join(directory, `${new Date(nowMs).toISOString().replace(/\.\d+/, '').replaceAll(':', '-')}.db`);
}
