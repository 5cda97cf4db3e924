/** Decides which backups of one cluster are removed. */
import type { Backup, Catalog } from './catalog.ts';

export interface RetentionPlan {
  /** IDs of restic snapshots. */
  readonly forget: readonly string[];
  /** Backups that are kept beyond the limit, because all newer ones of their claim are empty or far smaller. */
  readonly spared: readonly Backup[];
}

/**
 * Keeps the newest `keep` backups of each subject. Only a newer backup of the same subject displaces one, so a claim that
 * is lost, failing or deleted keeps what it has. A claim that was created again is another subject.
 *
 * @param run the present run. What it or a later one has left unconfirmed may still be in progress.
 */
export function planRetention(
  { backups, leftovers }: Catalog,
  { keep, run }: { readonly keep: number; readonly run: number },
): RetentionPlan {
  const series = new Map<string, Backup[]>();
  for (const backup of backups) {
    const { subject } = backup;
    const key = subject.kind === 'claim' ? `${subject.uid}/${subject.node ?? ''}` : subject.kind;
    series.set(key, [...(series.get(key) ?? []), backup]);
  }
  const spared = [...series.values()].flatMap((all) => findSpared(all.slice(0, -keep), all.slice(-keep)));
  const expired = [...series.values()].flatMap((all) => all.slice(0, -keep)).filter((one) => !spared.includes(one));
  const abandoned = leftovers.filter((one) => one.run < run);
  return {
    forget: [...expired.flatMap(({ id, receiptId }) => [id, receiptId]), ...abandoned.map(({ id }) => id)],
    spared,
  };
}

/** A volume that was emptied by accident goes on being backed up. That must not displace the last backup with its data. */
function findSpared(expired: readonly Backup[], kept: readonly Backup[]): readonly Backup[] {
  const withData = expired.filter(({ subject, isEmpty }) => subject.kind === 'claim' && !isEmpty);
  const largestBytes = Math.max(...kept.map(({ isEmpty, sizeBytes }) => (isEmpty ? 0 : sizeBytes)));
  return withData.filter(({ sizeBytes }) => sizeBytes > 2 * largestBytes).slice(-1);
}
