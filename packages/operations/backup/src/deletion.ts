/** Implements `flotilla backup delete`, which is the only way in which a manual backup ends. */
import { type Backup, describeSubject, seriesKey } from './repository/catalog.ts';
import { describeBackup, findById } from './repository/choice.ts';
import { forgetSnapshots } from './repository/repository.ts';
import { withOwnBackups } from './restore/claim.ts';
import { withBackupLock } from './run/run.ts';
import type { BackupSession } from './run/session.ts';

interface BackupDeletion {
  /** Prefixes of the IDs of backups. */
  readonly ids: readonly string[];
  /** If true, everything else that the same runs have stored is deleted too. */
  readonly includesRuns: boolean;
  /** Shows what would be deleted, and rejects unless the user agrees. */
  readonly confirm: (plan: readonly string[]) => Promise<void>;
}

/**
 * Deletes backups of this cluster, and frees their space.
 * @throws OperatingError `BACKUP_NOT_FOUND` or `BACKUP_AMBIGUOUS` before anything is deleted, or `REPOSITORY_LOCKED`
 */
export function deleteBackups(session: BackupSession, { ids, includesRuns, confirm }: BackupDeletion): Promise<void> {
  return withOwnBackups(session, async ({ restic }, backups) => {
    const named = ids.map((id) => findById(backups, id, 'this cluster'));
    const doomed = backups.filter((one) =>
      named.some(({ id, run }) => (includesRuns ? run === one.run : id === one.id)),
    );
    const remaining = new Set(backups.filter((one) => !doomed.includes(one)).map(({ subject }) => seriesKey(subject)));
    const describe = (one: Backup): string =>
      `  ${describeBackup(one)}: ${describeSubject(one.subject)}${remaining.has(seriesKey(one.subject)) ? '' : ', of which no other backup remains'}`;
    await confirm([
      `These backups of cluster ${doomed[0]?.clusterId} will be deleted for good:`,
      ...doomed.map(describe),
    ]);
    const snapshots = doomed.flatMap(({ id, receiptId }) => [id, receiptId]);
    await withBackupLock(session, () => forgetSnapshots(restic, snapshots));
  });
}
