/**
 * A member that was removed from its cluster never comes back: a file in its data directory says so. Only the file's
 * existence matters; its text is for the operator.
 */
import { join } from 'node:path';
import { OperatingError } from '@flotilla/base';
import type { Files } from './files.ts';
import { idText } from './startup-errors.ts';

const fileName = 'removed';

/** Why a removed member stops, or does not start. */
export function removedError(directory: string, memberId: bigint): OperatingError {
  return new OperatingError(
    'MEMBER_REMOVED',
    `the member ${idText(memberId)} has been permanently removed from the cluster: its data directory ${directory} can no longer ` +
      'be used. To rejoin, move it away and add a new member',
  );
}

/** Records the removal durably. It may be retried after a full disk. */
export async function recordRemoval(files: Files, directory: string, memberId: bigint): Promise<void> {
  if (!(await isRemoved(files, directory))) {
    const file = await files.open(join(directory, fileName), 'create');
    const bytes = Buffer.from(`member ${idText(memberId)} has been permanently removed from the cluster\n`);
    try {
      await file.write([{ position: 0, bytes }]);
    } finally {
      await file.close();
    }
  }
  await files.syncDirectory(directory);
}

/** @throws OperatingError `MEMBER_REMOVED` */
export async function rejectRemoved(files: Files, directory: string, memberId: bigint): Promise<void> {
  if (await isRemoved(files, directory)) throw removedError(directory, memberId);
}

async function isRemoved(files: Files, directory: string): Promise<boolean> {
  return (await files.list(directory)).includes(fileName);
}
