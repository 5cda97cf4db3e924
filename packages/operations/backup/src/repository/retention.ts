/** Implements the retention policy, which decides which backups of a cluster are removed. */
import { type Backup, type Catalog, seriesKey } from './catalog.ts';

/** The counts apply separately to the store, the images and each claim. */
export interface RetentionPolicy {
  /** The number of newest backups to keep. */
  readonly keep: number;
  /** As in restic, the last backup of each of this many weeks that have one is kept too. Default: 0. */
  readonly keepWeekly?: number | undefined;
  /** The same for months. Weeks begin on Monday, and both are in UTC. Default: 0. */
  readonly keepMonthly?: number | undefined;
}

const firstMondayMs = Date.UTC(1970, 0, 5);
const weekOf = (ms: number): number => Math.floor((ms - firstMondayMs) / (7 * 86_400_000));
const monthOf = (ms: number): number => 12 * new Date(ms).getUTCFullYear() + new Date(ms).getUTCMonth();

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
 * Plans which backups to remove. A backup only expires when there are newer backups of the same subject, so a claim
 * that is lost, failing or deleted keeps its existing backups.
 *
 * @param run the number of the current backup run. Unconfirmed snapshots of this run or a later one are kept, because
 *   they may still be in progress.
 */
export function planRetention(
  { backups, omissions, leftovers }: Catalog,
  { keep, keepWeekly = 0, keepMonthly = 0, run }: RetentionPolicy & { readonly run: number },
): RetentionPlan {
  const series = new Map<string, Backup[]>();
  for (const backup of backups) {
    const key = seriesKey(backup.subject);
    series.set(key, [...(series.get(key) ?? []), backup]);
  }
  // A run that lasts past midnight counts as a whole, so that the store and the claims of the same run are kept.
  const runStartMs = new Map(backups.toReversed().map((one) => [one.run, one.takenMs]));
  const lastOfEach = (all: readonly Backup[], periodOf: (ms: number) => number, count: number): readonly Backup[] =>
    [...new Map(all.map((one) => [periodOf(runStartMs.get(one.run) ?? 0), one])).values()].reverse().slice(0, count);
  const spared = [...series.values()].flatMap((all) => findSpared(all.slice(0, -keep), all.slice(-keep)));
  const expired = [...series.values()].flatMap((all) => {
    const periodic = [...lastOfEach(all, weekOf, keepWeekly), ...lastOfEach(all, monthOf, keepMonthly)];
    const kept = [...spared, ...periodic, findLastConsistent(all)];
    return all.slice(0, -keep).filter((one) => !kept.includes(one));
  });
  const keptRuns = (series.get('cluster') ?? []).filter((one) => !expired.includes(one)).map((one) => one.run);
  const abandoned = [...leftovers, ...omissions.filter((one) => !keptRuns.includes(one.run))].filter(
    (one) => one.run < run,
  );
  return {
    forget: [...expired.flatMap(({ id, receiptId }) => [id, receiptId]), ...new Set(abandoned.map(({ id }) => id))],
    spared,
  };
}

/** A copy without a recorded outcome may be consistent, so it stands in until one is known to be. */
function findLastConsistent(all: readonly Backup[]): Backup | undefined {
  return all.findLast(({ outcome }) => outcome !== 'changed');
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
