/** Implements the retention policy, which decides which backups of a cluster are removed. */
import { type Backup, type Catalog, seriesKey } from './catalog.ts';
import { isRestorable } from './caveats.ts';

/** The counts apply separately to the store, the images and each claim, and only to scheduled backups. */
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

/**
 * Each grade keeps its last copy and its last large one, so that a worse copy never displaces them. A copy without a
 * recorded outcome counts as consistent.
 */
const grades: readonly ((backup: Backup) => boolean)[] = [
  () => true,
  ({ outcome }) => outcome !== 'changed',
  ({ outcome, caveat }) => outcome !== 'changed' && caveat === undefined,
];

export interface RetentionPlan {
  /** The IDs of the restic snapshots to remove. */
  readonly forget: readonly string[];
  /**
   * Backups that are kept despite the retention limit, because all newer backups of the same claim are empty, much
   * smaller, or of a worse grade.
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
  const counted = [...series.values()].map((all) => all.filter(({ occasion }) => occasion === undefined));
  const graded = counted.flatMap((all) =>
    grades.map((hasGrade) => {
      const copies = all.filter(hasGrade);
      const count = Math.max(1, all.slice(-keep).filter(hasGrade).length);
      return { older: copies.slice(0, -count), newest: copies.slice(-count) };
    }),
  );
  // The limits also apply to the restorable copies alone, so that a failed run displaces none of them.
  const chosen = counted
    .flatMap((all) => [all, all.filter((one) => isRestorable(one))])
    .flatMap((all) => [
      ...all.slice(-keep),
      ...lastOfEach(all, weekOf, keepWeekly),
      ...lastOfEach(all, monthOf, keepMonthly),
    ]);
  const spared = [...new Set(graded.flatMap(({ older, newest }) => findSpared(older, newest)))];
  const kept = new Set([...spared, ...chosen, ...graded.flatMap(({ newest }) => newest)]);
  const expired = [...series.values()].flatMap((all) => {
    const recent = all.filter((one) => one.occasion === undefined && isRestorable(one)).slice(-keep);
    const firstRecentRun = recent.length < keep ? 0 : (recent[0]?.run ?? 0);
    const isExtra = (one: Backup): boolean =>
      one.occasion === 'manual' || (one.occasion === 'clock-jump' && one.run >= firstRecentRun);
    return all.filter((one) => !kept.has(one) && !isExtra(one));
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
