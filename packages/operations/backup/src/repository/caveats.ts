/** Keeps restores from, and warns about, backups that may not bring their application back, unless the user has accepted that. */
import { type ClaimInfo, explainCaveat } from '@flotilla/volumes';
import { type Backup, describeSubject, shortId } from './catalog.ts';

export type Claims = readonly Pick<ClaimInfo, 'uid' | 'backupPolicy'>[];

/** The present policy of the backup's claim decides. If that claim is gone, the policy at the time of the copy does. */
export function isAccepted({ subject, isAccepted: wasAccepted = false }: Backup, claims: Claims): boolean {
  const claim = claims.find(({ uid }) => subject.kind === 'claim' && uid === subject.uid);
  return claim ? claim.backupPolicy === 'accept' : wasAccepted;
}

/** True if a restore may take the backup although nobody has named it by its ID. */
export function isRestorable(backup: Backup, claims: Claims = []): boolean {
  return (backup.outcome !== 'changed' && backup.caveat === undefined) || isAccepted(backup, claims);
}

/** Returns a sentence that states the backup's caveat and its remedy, or undefined if no warning is needed. */
export function warnAbout(backup: Backup, claims: Claims = []): string | undefined {
  const { subject, caveat } = backup;
  if (caveat === undefined || subject.kind !== 'claim' || isAccepted(backup, claims)) return undefined;
  const { cause, remedy } = explainCaveat(caveat, subject);
  return `backup ${shortId(backup)} of ${describeSubject(subject)} ${cause}: ${remedy}`;
}
