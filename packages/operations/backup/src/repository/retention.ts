/** Implements the retention policy, which decides which backups of a cluster are removed. */
import type { Backup, Catalog } from './catalog.ts';

export interface RetentionPlan {
  /** The IDs of the restic snapshots to remove. */
  readonly forget: readonly string[];
  /**
   * Backups that are kept despite the retention limit, because all newer backups of the same claim are empty or much
   * smaller.
   */
  readonly spared: readonly Backup[];
}

/**
 * Plans which backups to remove, keeping the newest `keep` backups of each subject (the store, the images, or one
 * claim). A backup only expires when there are newer backups of the same subject, so a claim that is lost, failing or
 * deleted keeps its existing backups. A claim that was recreated is a different subject.
 *
 * @param run the number of the current backup run. Unconfirmed snapshots of this run or a later one are kept, because
 *   they may still be in progress.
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

/**
 * Returns the newest expired claim backup that is more than twice as large as every kept backup, if there is one. A
 * volume that was emptied by accident is still backed up, and those backups must not push out the last one that has its
 * data.
 */
function findSpared(expired: readonly Backup[], kept: readonly Backup[]): readonly Backup[] {
  const withData = expired.filter(({ subject, isEmpty }) => subject.kind === 'claim' && !isEmpty);
  const largestBytes = Math.max(...kept.map(({ isEmpty, sizeBytes }) => (isEmpty ? 0 : sizeBytes)));
  return withData.filter(({ sizeBytes }) => sizeBytes > 2 * largestBytes).slice(-1);
}
