/**
 * Keeps the outcome of each claim's last backup, and the administrator's backup policy for the claim. Both are
 * annotations of the PersistentVolume, which neither tenants nor nodes can write.
 */
import {
  type Annotation,
  type Finding,
  type PersistentVolume,
  everyNode,
  nodeOfVolume,
  stopPodsAnnotation,
  withAnnotations,
} from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import { errorMessageOf, shellWord } from '@flotilla/base';
import { changeVolume } from './change-volume.ts';
import { getClaim } from './claim-state.ts';
import { type ClaimName, type QuietContext, type VolumeContext, unusableClaimError } from './context.ts';

/** A JSON array with a `BackupRecord` for each of the volume's directories. */
const recordsAnnotation = 'flotilla.dev/backup-records' satisfies Annotation<{
  on: 'PersistentVolume';
  value: 'json';
  writer: 'administrator';
  isPublic: false;
}>;
/** `exclude` or `accept`, as set by `flotilla backup exclude` and `flotilla backup accept`. */
const policyAnnotation = 'flotilla.dev/backup-policy' satisfies Annotation<{
  on: 'PersistentVolume';
  value: 'text';
  writer: 'administrator';
  isPublic: true;
}>;
/** The UID of the first claim that had the volume's files, if they were restored or undeleted into a later one. */
const originAnnotation = 'flotilla.dev/origin-claim' satisfies Annotation<{
  on: 'PersistentVolume';
  value: 'text';
  writer: 'administrator';
  isPublic: false;
}>;
/** `exclude` leaves a claim out of backups, and `accept` lets copies with a caveat count as backups. */
export type BackupPolicy = 'exclude' | 'accept';

/** The reasons why a stored copy may not bring its application back. */
const caveats = {
  'files-changed': {
    cause: 'may be inconsistent, because files changed during the copy',
    remedy: `give its pods a backup hook (pre.hook.backup.velero.io/command), or annotate the claim with ${stopPodsAnnotation}=true`,
  },
  split: {
    cause: "may not fit the copies of its pod's other claims, because several of them changed meanwhile",
    remedy: `give its pods a backup hook, or annotate the claim with ${stopPodsAnnotation}=true`,
  },
  'not-stopped': {
    cause: 'may be inconsistent, because its pods could not be stopped',
    remedy: 'give its pods a backup hook, or check their disruption budget and grace period',
  },
  'hook-failed': {
    cause: 'may be outdated or inconsistent, because the hook that fills its backup directory failed',
    remedy: 'correct the pre-backup hook',
  },
  'no-hook': {
    cause: 'may be outdated, because it holds only its backup directory, which no pre-backup hook has filled',
    remedy: "give its pods a pre-backup hook, or remove the claim's backup-directory annotation",
  },
  partial: {
    cause: 'holds only its backup directory, where files of the volume are missing or have another owner',
    remedy: 'make the pre-backup hook copy all files with their owners',
  },
} as const;

export type Caveat = keyof typeof caveats;

export interface BackupRecord {
  /** Set only for a claim that has a directory on each node. */
  readonly node?: string | undefined;
  readonly outcome: 'consistent' | 'changed' | 'excluded' | 'failed';
  /** Always set if the outcome is `changed`. A `consistent` copy may be `partial`. */
  readonly caveat?: Caveat | undefined;
  /** Explains a failure or a caveat. Every node can read it, so it never quotes a hook's output. */
  readonly reason?: string | undefined;
  /** When the last stored copy was taken, which is in an earlier run if this one stored none. */
  readonly copiedMs?: number | undefined;
}

export function isCaveat(text: string | undefined): text is Caveat {
  return text !== undefined && Object.hasOwn(caveats, text);
}

/** Returns a cause that completes "the backup of claim X", and the remedy. */
export function explainCaveat(caveat: Caveat, { namespace, name }: ClaimName): Pick<Finding, 'cause' | 'remedy'> {
  const { cause, remedy } = caveats[caveat];
  return {
    cause,
    remedy: `${remedy}; if such copies will do, run \`flotilla backup accept ${shellWord(name)} -n ${shellWord(namespace)}\``,
  };
}

export function readBackupPolicy({ metadata }: PersistentVolume): BackupPolicy | undefined {
  const policy = metadata.annotations?.[policyAnnotation];
  return policy === 'exclude' || policy === 'accept' ? policy : undefined;
}

export function readBackupRecords({ metadata }: Pick<PersistentVolume, 'metadata'>): readonly BackupRecord[] {
  try {
    const records: unknown = JSON.parse(metadata.annotations?.[recordsAnnotation] ?? '[]');
    return Array.isArray(records) ? (records as BackupRecord[]) : [];
  } catch (error) {
    if (error instanceof SyntaxError) return [];
    throw error;
  }
}

/**
 * Replaces the record of one of a volume's directories.
 * @param nodes the `node` of each directory that the volume still has. The records of others are dropped.
 */
export async function recordBackup(
  context: QuietContext,
  { volume: name, nodes }: { readonly volume: string; readonly nodes: readonly (string | undefined)[] },
  record: BackupRecord,
): Promise<void> {
  await changeVolume(context, name, (volume) => {
    const records = readBackupRecords(volume);
    const copiedMs = record.copiedMs ?? records.find(({ node }) => node === record.node)?.copiedMs;
    const others = records.filter(({ node }) => node !== record.node && nodes.includes(node));
    return withAnnotations(volume, { [recordsAnnotation]: JSON.stringify([...others, { ...record, copiedMs }]) });
  });
}

export function readOrigin({ metadata }: Pick<PersistentVolume, 'metadata'>): string | undefined {
  // The value may come from a node's trash, and becomes a tag in the repository.
  return metadata.annotations?.[originAnnotation]?.match(/^[\w-]{1,64}$/)?.[0];
}

interface Inheritance extends Pick<BackupRecord, 'node' | 'copiedMs' | 'caveat'> {
  /** The UID of the first claim that had the files. */
  readonly origin: string | undefined;
}

/**
 * Records that a claim has got the files of an earlier claim of its name, whose backups thus count as its own. A failure
 * is only a warning, because the files are back.
 */
export async function inheritBackups(context: VolumeContext, claim: ClaimName, inherited: Inheritance): Promise<void> {
  const { origin, copiedMs, caveat } = inherited;
  const outcome = caveat === undefined || caveat === 'partial' ? 'consistent' : 'changed';
  try {
    const { metadata, spec } = await getClaim(context, claim);
    await changeVolume(context, spec.volumeName ?? '', (volume) => {
      const [records, node] = [
        readBackupRecords(volume),
        nodeOfVolume(volume) === everyNode ? inherited.node : undefined,
      ];
      const lacksRecord = copiedMs !== undefined && !records.some((one) => one.node === node);
      return withAnnotations(volume, {
        [originAnnotation]: origin === metadata.uid ? undefined : origin,
        ...(lacksRecord && { [recordsAnnotation]: JSON.stringify([...records, { node, outcome, caveat, copiedMs }]) }),
      });
    });
  } catch (error) {
    context.signal.throwIfAborted();
    context.report(`Warning: claim ${nameKey(claim)} was not linked to its earlier backups: ${errorMessageOf(error)}`);
  }
}

/**
 * Sets a claim's backup policy, or withdraws that policy if `undo` is true.
 * @returns the policy that applies afterwards
 * @throws OperatingError `VOLUME_UNUSABLE` if the claim is missing or unbound
 */
export async function changeBackupPolicy(
  context: QuietContext,
  claim: ClaimName,
  { policy, undo }: { readonly policy: BackupPolicy; readonly undo: boolean },
): Promise<BackupPolicy | undefined> {
  const { metadata, spec } = await getClaim(context, claim);
  if (!spec.volumeName) throw unusableClaimError(claim, 'has no volume yet');
  const changed = await changeVolume(context, spec.volumeName, (volume) => {
    if (volume.spec.claimRef?.uid !== metadata.uid)
      throw unusableClaimError(claim, `is not bound to its volume ${spec.volumeName}`);
    if (undo && readBackupPolicy(volume) !== policy) return undefined;
    return withAnnotations(volume, { [policyAnnotation]: undo ? undefined : policy });
  });
  return readBackupPolicy(changed);
}

/** Returns a finding if the volume's last backup failed, or has a caveat that was not accepted. */
export function claimBackupFindings(volume: PersistentVolume): readonly Finding[] {
  const policy = readBackupPolicy(volume);
  if (volume.status?.phase !== 'Bound' || policy === 'exclude') return [];
  const { namespace = '', name = '' } = volume.spec.claimRef ?? {};
  const key = nameKey({ namespace, name });
  const about = { code: 'backup-failing', subject: `claim/${key}` } as const;
  return readBackupRecords(volume).flatMap(({ node, outcome, caveat, reason }) => {
    const title = `claim ${key}${node === undefined ? '' : ` on ${node}`}`;
    const why = reason === undefined ? '' : `: ${reason}`;
    if (outcome === 'failed') {
      const remedy = `correct that and run \`flotilla backup now\` on a server, or leave the claim out with \`flotilla backup exclude ${shellWord(name)} -n ${shellWord(namespace)}\``;
      return [{ ...about, cause: `${title} was not backed up${why}`, remedy }];
    }
    if (!isCaveat(caveat) || policy === 'accept') return [];
    const { cause, remedy } = explainCaveat(caveat, { namespace, name });
    return [{ ...about, cause: `the last backup of ${title} ${cause}${why}`, remedy }];
  });
}
