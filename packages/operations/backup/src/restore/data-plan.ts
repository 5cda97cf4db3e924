/** Decides where each claim gets its files from when a namespace is restored. */
import { shellWord } from '@flotilla/base';
import {
  type PersistentVolume,
  type PersistentVolumeClaim,
  awaitingDataAnnotation,
  awaitsData,
  boundByControllerAnnotation,
  isTerminating,
  volumeDirectoryName,
} from '@flotilla/api';
import { describeRelease, readBackupPolicy, readOrigin } from '@flotilla/volumes';
import type { Backup } from '../repository/catalog.ts';
import { isRestorable } from '../repository/caveats.ts';
import { describeBackup, describeNamesakes, listClaimBackups, originOf } from '../repository/choice.ts';

export type DataSource = { readonly note: string } & (
  | { readonly type: 'empty' | 'none' }
  /** A claim with a directory on each node has one backup for each node. */
  | { readonly type: 'backups'; readonly backups: readonly Backup[] }
  | { readonly type: 'volume'; readonly volume: PersistentVolume }
);

export interface DataFacts {
  /** The claim's PersistentVolume in the backup. */
  readonly savedVolume: PersistentVolume | undefined;
  /** The PersistentVolume that has the same name now. */
  readonly liveVolume: PersistentVolume | undefined;
  /** The backups that belong with the store's backup, oldest first. */
  readonly backups: readonly Backup[];
  /** Whether the user has chosen the store's backup. */
  readonly isChosen: boolean;
  /** Whether the claim goes into another namespace. Remedies must then not lead to the original. */
  readonly isCopy?: boolean;
}

export function chooseDataSource(claim: PersistentVolumeClaim, facts: DataFacts): DataSource {
  const { savedVolume, liveVolume } = facts;
  const { namespace = '', name, uid } = claim.metadata;
  if (liveVolume && isRetainedFor(liveVolume, claim))
    return { type: 'volume', volume: liveVolume, note: `it gets its retained volume ${liveVolume.metadata.name} back` };
  if (savedVolume && readBackupPolicy(savedVolume) === 'exclude')
    return { type: 'empty', note: 'it is excluded from backups, and starts empty' };
  const named = listClaimBackups(facts.backups, { namespace, name });
  const own = named.filter(({ subject }) => subject.uid === uid);
  const claims =
    savedVolume && readBackupPolicy(savedVolume) ? [{ uid: uid ?? '', backupPolicy: 'accept' as const }] : [];
  const newestByNode = new Map(own.filter((one) => isRestorable(one, claims)).map((one) => [one.subject.node, one]));
  const backups = [...newestByNode.values()];
  const choice = facts.isCopy
    ? 'its pods wait for `flotilla volume import`'
    : `its pods wait for \`flotilla volume restore ${shellWord(name)} -n ${shellWord(namespace)} --backup ID\``;
  const origin = (savedVolume && readOrigin(savedVolume)) ?? uid;
  const isAmbiguous = !facts.isChosen && named.some((one) => originOf(one) !== origin);
  if (isAmbiguous || (own.length === 0 && named.length > 0))
    return { type: 'none', note: `other claims have had this name, so ${choice}:${describeNamesakes(named)}` };
  const live = own.findLast(({ subject }) => !newestByNode.has(subject.node));
  if (live)
    return {
      type: 'none',
      note: `even its last copy, ${describeBackup(live)}, may be inconsistent or partial, so ${choice}`,
    };
  if (backups.length > 0) {
    const skipped =
      own.at(-1) === own.findLast((one) => backups.includes(one))
        ? ''
        : ', because newer copies may be inconsistent or partial';
    return {
      type: 'backups',
      backups,
      note: `its files come from ${backups.map(describeBackup).join(' and ')}${skipped}`,
    };
  }
  if (!claim.spec.volumeName && !awaitsData(claim)) return { type: 'empty', note: 'it had no volume yet' };
  const remedy = facts.isCopy ? choice : `its pods wait: ${describeRelease({ namespace, name })}`;
  return { type: 'none', note: `it has no backup, so ${remedy}` };
}

function isRetainedFor(volume: PersistentVolume, { metadata }: PersistentVolumeClaim): boolean {
  const { claimRef, persistentVolumeReclaimPolicy } = volume.spec;
  return persistentVolumeReclaimPolicy === 'Retain' && !isTerminating(volume) && claimRef?.uid === metadata.uid;
}

/** Returns the claim as it is to be created: awaiting its data, and no longer tied to a volume that is gone. */
export function prepareClaim(
  claim: PersistentVolumeClaim,
  { type }: DataSource,
  savedVolume: PersistentVolume | undefined,
): PersistentVolumeClaim {
  const { metadata, spec } = claim;
  const wasAssigned =
    metadata.annotations?.[boundByControllerAnnotation] !== undefined ||
    (savedVolume !== undefined && volumeDirectoryName(savedVolume) !== undefined);
  const annotations = { ...metadata.annotations, ...(type !== 'empty' && { [awaitingDataAnnotation]: 'true' }) };
  const volumeName = wasAssigned && type !== 'volume' ? undefined : spec.volumeName;
  return { ...claim, metadata: { ...metadata, annotations }, spec: { ...spec, volumeName } };
}
