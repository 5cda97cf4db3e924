/**
 * Records in the data directory that the member was removed from its cluster, so that it can never start again. Only
 * the existence of the file `removed` matters; its text is for the operator.
 */
import { join } from 'node:path';
import { OperatingError } from '@flotilla/base';
import type { Files } from './files.ts';
import { idText, lostQuorumRemedy } from './startup-errors.ts';

export const removalMarkerName = 'removed';

/** Returns the error with which a removed member stops or refuses to start. */
export function removedError(directory: string, memberId: bigint): OperatingError {
  return new OperatingError(
    'MEMBER_REMOVED',
    `the member ${idText(memberId)} has been permanently removed from the cluster: its data directory ${directory} can no longer ` +
      `be used. To rejoin, move it away and add a new member, and start that with --initial-cluster-state=existing. ${lostQuorumRemedy}`,
  );
}

/** Durably creates the `removed` marker file. It is safe to retry after a "disk full" error. */
export async function recordRemoval(files: Files, directory: string, memberId: bigint): Promise<void> {
  if (!(await isRemoved(files, directory))) {
    const file = await files.open(join(directory, removalMarkerName), 'create');
    const bytes = Buffer.from(`member ${idText(memberId)} has been permanently removed from the cluster\n`);
    try {
      await file.write([{ position: 0, bytes }]);
    } finally {
      await file.close();
    }
  }
  await files.syncDirectory(directory);
}

/**
 * Checks that the member was not removed from its cluster.
 * @throws OperatingError `MEMBER_REMOVED` if the data directory has the `removed` marker file.
 */
export async function rejectRemoved(files: Files, directory: string, memberId: bigint): Promise<void> {
  if (await isRemoved(files, directory)) throw removedError(directory, memberId);
}

async function isRemoved(files: Files, directory: string): Promise<boolean> {
  return (await files.list(directory)).includes(removalMarkerName);
}
