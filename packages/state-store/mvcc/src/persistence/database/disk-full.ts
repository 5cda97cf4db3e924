/**
 * The errors with which a state database reports a full disk. `STATE_DISK_FULL` can be retried, but `STATE_SPENT` means
 * that the database must be reopened. LevelDB cannot continue after a failed write: its log may end in a partial record
 * that hides all later records, and it remembers a failed compaction until it is closed.
 */
import { OperatingError, errorCodeOf } from '@flotilla/base';

const codes = new Set(['ENOSPC', 'EDQUOT', 'STATE_DISK_FULL', 'STATE_SPENT']);

/**
 * Matches the operating systems' messages for a full disk. LevelDB passes on only the message text, not the error code.
 */
const text = /no space left on device|dis[ck] quota exceeded|not enough space on the disk/i;

/** True if LevelDB's error message says that the disk is full. */
export function isDiskFullMessage(message: string): boolean {
  // oxlint-disable-next-line mechanisms/no-error-text -- LevelDB has one code for all I/O errors
  return text.test(message);
}

/**
 * Returns the error for a write that failed on a full disk and changed nothing. The write can be retried on the same
 * database.
 */
export function diskFull(where: string, cause: unknown): OperatingError {
  return new OperatingError(
    'STATE_DISK_FULL',
    `no space left on the disk for ${where}: free some space, then restart`,
    {
      cause,
    },
  );
}

/**
 * Returns the error for a database that, after a full disk, accepts no more batches until it is reopened. Reads still
 * work.
 */
export function stateSpentError(where: string, cause: unknown): OperatingError {
  return new OperatingError('STATE_SPENT', `no space left on the disk for ${where}: free some space, then restart`, {
    cause,
  });
}

/** Returns true if the error means that a write failed because the disk is full. */
export function isDiskFull(error: unknown): boolean {
  return codes.has(errorCodeOf(error) ?? '');
}
