/**
 * Reads and writes `restore.json`, which tracks a restore from a repository. The file exists until the restore has
 * finished and the user has declared the old machines powered off.
 */
import { existsSync, readFileSync } from 'node:fs';
import { type StateDirectory } from '@flotilla/cluster';
import { replaceFile } from '@flotilla/base/atomic-file';

export interface RestoreProgress {
  /**
   * The UIDs of the Nodes in the backup. They are recorded so that a machine that joins later is not mistaken for an
   * old one.
   */
  readonly oldNodeUids: readonly string[];
  /**
   * True once the restore has finished, apart from the steps that must wait until the user confirms that the original
   * cluster's machines are powered off.
   */
  readonly isFinished: boolean;
}

export function readRestoreProgress({ restoreProgress: file }: StateDirectory): RestoreProgress | undefined {
  return existsSync(file) ? (JSON.parse(readFileSync(file, 'utf8')) as RestoreProgress) : undefined;
}

export function writeRestoreProgress(state: StateDirectory, progress: RestoreProgress): void {
  replaceFile(state.restoreProgress, `${JSON.stringify(progress)}\n`, { flush: true });
}
