/**
 * The errors by which a state database reports a full disk. There are two, because LevelDB cannot continue after a
 * failed write: its log may end in half a record, which hides all later records, and it remembers a failed compaction
 * until it is closed.
 */
import { OperatingError, errorCodeOf } from '@flotilla/base';

const codes = new Set(['ENOSPC', 'EDQUOT', 'STATE_DISK_FULL', 'STATE_SPENT']);

/** The messages of the operating systems under LevelDB, which passes on the text and not the code. */
const text = /no space left on device|dis[ck] quota exceeded|not enough space on the disk/i;

/** True if LevelDB's error message says that the disk is full. */
export function isDiskFullMessage(message: string): boolean {
  return text.test(message);
}

/** The error for a write that changed nothing. It can be retried on the same database. */
export function diskFull(where: string, cause: unknown): OperatingError {
  return new OperatingError(
    'STATE_DISK_FULL',
    `no space left on the disk for ${where}: free some space, then restart`,
    {
      cause,
    },
  );
}

/** The error for a database that accepts no more batches until it is opened again. Reads still work. */
export function stateSpentError(where: string, cause: unknown): OperatingError {
  return new OperatingError('STATE_SPENT', `no space left on the disk for ${where}: free some space, then restart`, {
    cause,
  });
}

/** Whether a write of the state failed because the disk is full. */
export function isDiskFull(error: unknown): boolean {
  return codes.has(errorCodeOf(error) ?? '');
}
