/** `restore.json`: exists from a restore out of a repository until it has finished and the old machines are declared off. */
import { existsSync, readFileSync } from 'node:fs';
import { type StateDirectory, replaceFile } from '@flotilla/cluster';

export interface RestoreProgress {
  /** The UIDs of the Nodes in the backup, so that a machine that joins later is not taken for an old one. */
  readonly oldNodeUids: readonly string[];
  /** True once all that could be restored without the old machines being declared off is back. */
  readonly isFinished: boolean;
}

export function readRestoreProgress({ restoreProgress: file }: StateDirectory): RestoreProgress | undefined {
  return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as RestoreProgress) : undefined;
}

export function writeRestoreProgress(state: StateDirectory, progress: RestoreProgress): void {
  replaceFile(state.restoreProgress, `${JSON.stringify(progress)}\n`, { flush: true });
}
