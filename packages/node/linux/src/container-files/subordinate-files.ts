/**
 * Counts, removes or chowns the files that a user's containers have created under subordinate IDs. No other file is
 * removed, no symlink is followed, and no other mount is entered.
 */
import { runOwnersAction } from './owners.ts';

export interface SubordinateFiles {
  /** The directory to search: an absolute path without symlinks. */
  readonly path: string;
  /**
   * Selects only the files owned by this uid, as the cluster's containers see it. Default: the files of all subordinate
   * IDs.
   */
  readonly uid?: number | undefined;
  /** Directories that are skipped, with all their content. */
  readonly skipped: readonly string[];
}

interface FileCounts {
  /** The number of files and directories that were found, removed or chowned to the user. */
  readonly matching: number;
  readonly others: number;
}

/**
 * Counts, removes or chowns the selected files. `remove` keeps a directory that still contains other files, and chowns
 * it to the user. `remove` and `chown` can safely be interrupted and repeated.
 * @throws OperatingError `OWNERS_FAILED` if the operation fails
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
