/**
 * Chooses which backup a restore uses. If a guess could restore the wrong data, the functions throw an error that asks
 * the user for `--backup ID`.
 */
import { OperatingError } from '@flotilla/base';
import { type Backup, type ClaimSubject, describeSubject, shortId } from './catalog.ts';

const notFound = (text: string): OperatingError => new OperatingError('BACKUP_NOT_FOUND', text);
const ambiguous = (text: string): OperatingError => new OperatingError('BACKUP_AMBIGUOUS', text);

export function describeBackup(backup: Backup): string {
  return `backup ${shortId(backup)} of ${new Date(backup.takenMs).toISOString().replace(/\.\d+/, '')}`;
}

function findById(backups: readonly Backup[], id: string, what: string): Backup {
  const [found, other] = backups.filter((one) => one.id.startsWith(id));
  if (other) throw ambiguous(`several backups begin with "${id}": give more digits`);
  if (!found) throw notFound(`${what} has no backup ${id}: see \`flotilla backup list\``);
  return found;
}

/**
 * Returns the backup from which to restore a claim: the one with the given `id`, or else the newest. Backups of earlier
 * claims with the same name are also considered.
 * @param backups the backups of one cluster, oldest first
 * @throws OperatingError `BACKUP_NOT_FOUND` if no backup matches, or `BACKUP_AMBIGUOUS` if the user has to choose
 */
export function chooseClaimBackup(
  backups: readonly Backup[],
  claim: Pick<ClaimSubject, 'namespace' | 'name' | 'node'>,
  id?: string,
): Backup {
  const title = describeSubject({ kind: 'claim', uid: '', ...claim });
  const own = backups.filter(
    ({ subject }) =>
      subject.kind === 'claim' &&
      subject.namespace === claim.namespace &&
      subject.name === claim.name &&
      (claim.node === undefined || (subject.node ?? claim.node) === claim.node),
  );
  if (id !== undefined) return findById(own, id, title);
  const newest = own.at(-1);
  if (!newest) throw notFound(`${title} has no backup: see \`flotilla backup list\``);
  const subjectOf = ({ subject }: Backup): Partial<ClaimSubject> => (subject.kind === 'claim' ? subject : {});
  if (own.some((one) => subjectOf(one).node !== subjectOf(newest).node))
    throw ambiguous(`${title} has separate data on each node: choose one with --node`);
  const withData = own.findLast(({ isEmpty }) => !isEmpty);
  if (newest.isEmpty && withData) {
    const advice = `choose with --backup ID; the last one with files is ${describeBackup(withData)}`;
    throw ambiguous(`the newest backup of ${title}, ${shortId(newest)}, is empty: ${advice}`);
  }
  return newest;
}

export interface ClusterBackups {
  readonly store: Backup;
  /** The backups of claims and images that belong with the chosen store backup, oldest first. */
  readonly others: readonly Backup[];
}

/**
 * Returns the store backup from which to restore a cluster, and the matching backups of claims and images. The newest
 * store backup is paired with the newest claim backups, including those of a later run that was interrupted before it
 * backed up the store. An older store backup is paired with the claim backups up to its own run.
 * @param backups the backups of all clusters in the repository, oldest first
 * @throws OperatingError `BACKUP_NOT_FOUND` if no backup matches, or `BACKUP_AMBIGUOUS` if the user has to choose
 */
export function chooseClusterBackups(backups: readonly Backup[], id?: string): ClusterBackups {
  const stores = backups.filter(({ subject }) => subject.kind === 'cluster');
  const newest = new Map(stores.map((one) => [one.clusterId, one]));
  if (id === undefined && newest.size > 1) {
    const choices = [...newest.values()].map((one) => `${one.clusterId} has ${describeBackup(one)}`).join(', ');
    const advice = 'choose with --backup ID; `flotilla backup list --repository` shows the claims of each';
    throw ambiguous(`the repository holds several clusters (${choices}): ${advice}`);
  }
  const store = id === undefined ? stores.at(-1) : findById(stores, id, 'the store');
  if (!store) throw notFound('the repository has no complete backup of a Flotilla cluster');
  const lastRun = newest.get(store.clusterId) === store ? Infinity : store.run;
  const isOther = ({ clusterId, subject, run }: Backup): boolean =>
    clusterId === store.clusterId &&
    subject.kind !== 'cluster' &&
    run <= (subject.kind === 'images' ? store.run : lastRun);
  return { store, others: backups.filter(isOther) };
}
