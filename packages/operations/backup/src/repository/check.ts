/**
 * Checks a repository. restic never uploads data that its index already lists, so without a check, one lost file would
 * silently spoil all later backups too.
 */
import { OperatingError, errorCodeOf, errorMessageOf } from '@flotilla/base';
import { retryWhileLocked } from './locks.ts';
import type { Restic } from './restic.ts';

/** One of `count` equal parts of the repository's data. `index` starts at 1. */
export interface DataPart {
  readonly index: number;
  readonly count: number;
}

const minPartBytes = 256 * 2 ** 20;
const maxParts = 30;

/**
 * Chooses the part to read back after `verified`, the last one that was intact. A damaged part is thus read in each run
 * until it is repaired. The number of parts changes only between rounds, so that each round covers all data.
 */
export function chooseDataPart(verified: DataPart | undefined, sizeBytes: number): DataPart {
  if (verified && verified.index < verified.count) return { ...verified, index: verified.index + 1 };
  return { index: 1, count: Math.min(maxParts, Math.max(1, Math.floor(sizeBytes / minPartBytes))) };
}

/**
 * Checks that all data of all snapshots is present, and reads back and authenticates one part of it.
 * @throws OperatingError `REPOSITORY_DAMAGED`, and the errors listed at `Restic`
 */
export async function checkRepository(restic: Restic, { index, count }: DataPart): Promise<void> {
  const args = ['check', '--quiet', `--read-data-subset=${index}/${count}`];
  // restic's exclusive lock would block other clusters, and outlive a power loss. But without the lock, another
  // cluster's pruning looks like damage, so a failure is confirmed with it.
  try {
    await restic.run([...args, '--no-lock']).catch((error: unknown) => {
      if (!['RESTIC_FAILED', 'REPOSITORY_DAMAGED'].includes(errorCodeOf(error) ?? '')) throw error;
      return retryWhileLocked(restic, () => restic.run(args));
    });
  } catch (cause) {
    if (errorCodeOf(cause) !== 'REPOSITORY_DAMAGED') throw cause;
    const text = `it is damaged, so even new backups may not be restorable; see docs/guides/backups.md#checks (${errorMessageOf(cause)})`;
    throw new OperatingError('REPOSITORY_DAMAGED', text, { cause });
  }
}
