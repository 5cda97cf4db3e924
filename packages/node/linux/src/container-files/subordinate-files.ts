/**
 * Removes or takes over the files that a user's containers have left under subordinate ids. No other file is removed, no symlink is
 * followed, and no other mount is entered.
 */
import { runOwnersAction } from './owners.ts';

export interface SubordinateFiles {
  /** An absolute path without symlinks. */
  readonly path: string;
  /** Selects only the files of this uid, as the cluster's containers see it. Default: those of all subordinate ids. */
  readonly uid?: number | undefined;
  /** Directories that are left alone, with all that is in them. */
  readonly skipped: readonly string[];
}

interface FileCounts {
  /** The files and directories that were found, removed or given to the user. */
  readonly matching: number;
  readonly others: number;
}

/**
 * `remove` keeps a directory that has other files, and gives it to the user. Both changes can be interrupted and repeated.
 * @throws OperatingError `OWNERS_FAILED`
 */
export async function visitSubordinateFiles(
  action: 'count' | 'remove' | 'chown',
  { path, uid, skipped }: SubordinateFiles,
  signal: AbortSignal,
): Promise<FileCounts> {
  const output = await runOwnersAction(`${action}_subordinate`, [path, String(uid ?? ''), ...skipped], signal);
  const [matching = 0, others = 0] = output.split(' ').map(Number);
  return { matching, others };
}
