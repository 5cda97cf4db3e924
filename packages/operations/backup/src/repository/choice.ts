/**
 * Chooses which backup a restore uses. If a guess could restore the wrong data, the functions throw an error that asks
 * the user for `--backup ID`.
 */
import { OperatingError, sizeText } from '@flotilla/base';
import { type Backup, type ClaimSubject, describeSubject, shortId } from './catalog.ts';
import { type Claims, isRestorable } from './caveats.ts';

const notFound = (text: string): OperatingError => new OperatingError('BACKUP_NOT_FOUND', text);
const ambiguous = (text: string): OperatingError => new OperatingError('BACKUP_AMBIGUOUS', text);

export function describeBackup(backup: Backup): string {
  return `backup ${shortId(backup)} of ${new Date(backup.takenMs).toISOString().replace(/\.\d+/, '')}`;
}

export function findById(backups: readonly Backup[], id: string, what: string): Backup {
  const [found, other] = backups.filter((one) => id !== '' && one.id.startsWith(id));
  if (other) throw ambiguous(`several backups begin with "${id}": give more digits`);
  if (!found) throw notFound(`${what} has no backup ${id}: see \`flotilla backup list\``);
  return found;
}

type ClaimBackup = Backup & { readonly subject: ClaimSubject };

/** Returns a UID that a claim shares with the claims from which it was restored or undeleted. */
export const originOf = ({ origin, subject }: ClaimBackup): string => origin ?? subject.uid;

/** Returns the backups of all claims that have had the name. */
export function listClaimBackups(
  backups: readonly Backup[],
  { namespace, name, node }: Pick<ClaimSubject, 'namespace' | 'name' | 'node'>,
): readonly ClaimBackup[] {
  return backups
    .filter((one): one is ClaimBackup => one.subject.kind === 'claim')
    .filter(({ subject }) => subject.namespace === namespace && subject.name === name)
    .filter(({ subject }) => node === undefined || (subject.node ?? node) === node);
}

/** Describes the newest backup of each claim, each on a new line. */
export function describeNamesakes(backups: readonly ClaimBackup[]): string {
  const uids = [...new Set(backups.map(originOf))];
  const newest = new Map(backups.map((one) => [`${originOf(one)}/${one.subject.node}`, one]));
  const describe = (backup: ClaimBackup): string => {
    const { node } = backup.subject;
    const which = `claim ${uids.indexOf(originOf(backup)) + 1} of ${uids.length}${node === undefined ? '' : ` on ${node}`}`;
    return `\n    ${which}: ${describeBackup(backup)}, ${backup.isEmpty ? 'empty' : sizeText(backup.sizeBytes)}`;
  };
  return [...newest.values()].map(describe).join('');
}

/**
 * Returns the backup from which to restore a claim: the one with the given `id`, or else the newest restorable
 * one. Backups of earlier claims with the same name are also considered.
 * @param backups the backups of one cluster, oldest first
 * @throws OperatingError `BACKUP_NOT_FOUND` if no backup matches, or `BACKUP_AMBIGUOUS` if the user has to choose
 */
export function chooseClaimBackup(
  backups: readonly Backup[],
  claim: Pick<ClaimSubject, 'namespace' | 'name' | 'node'>,
  id?: string,
  claims: Claims = [],
): Backup {
  const title = describeSubject({ kind: 'claim', uid: '', ...claim });
  const own = listClaimBackups(backups, claim);
  if (id !== undefined) return findById(own, id, title);
  const newest = own.at(-1);
  if (!newest) throw notFound(`${title} has no backup: see \`flotilla backup list\``);
  if (own.some((one) => originOf(one) !== originOf(newest)))
    throw ambiguous(
      `several claims have had the name of ${title}, so choose with --backup ID:${describeNamesakes(own)}`,
    );
  if (own.some(({ subject }) => subject.node !== newest.subject.node))
    throw ambiguous(`${title} has separate data on each node: choose one with --node`);
  const chosen = own.findLast((one) => isRestorable(one, claims));
  if (!chosen)
    throw ambiguous(
      `${title} has no consistent backup: --backup ${shortId(newest)} restores its last copy, which may be inconsistent or partial`,
    );
  const withData = own.findLast(({ isEmpty }) => !isEmpty);
  if (chosen.isEmpty && withData) {
    const advice = `choose with --backup ID; the last one with files is ${describeBackup(withData)}`;
    throw ambiguous(`the newest backup of ${title}, ${shortId(chosen)}, is empty: ${advice}`);
  }
  return chosen;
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
