/** Implements `flotilla volume restore`, which restores one PersistentVolumeClaim from the backup repository. */
import {
  awaitingDataAnnotation,
  awaitsData,
  deepEqual,
  localProvisioner,
  persistentVolumeClaims,
  storageClasses,
} from '@flotilla/api';
import { nameKey, unlessNotFound } from '@flotilla/api-client';
import { OperatingError } from '@flotilla/base';
import {
  type ClaimName,
  type Replacement,
  type VolumeContext,
  inheritBackups,
  listClaims,
  replaceClaim,
} from '@flotilla/volumes';
import { type Backup, describeSubject, filterByCluster } from '../repository/catalog.ts';
import { warnAbout } from '../repository/caveats.ts';
import { chooseClaimBackup, describeBackup, listClaimBackups } from '../repository/choice.ts';
import { readBackup, readCatalog } from '../repository/repository.ts';
import { type Restic, withRestic } from '../repository/restic.ts';
import { readClusterId } from '../run/run.ts';
import { type BackupSession, requireSettings } from '../run/session.ts';
import { readRecords } from '../schedule/records.ts';

export interface RestoreContext extends VolumeContext {
  readonly restic: Restic;
}

export interface ClaimRestore extends ClaimName, Pick<Replacement, 'dropAttributes'> {
  /** The name of a new claim in the same namespace, which receives the files instead of the original. */
  readonly newName?: string | undefined;
  /** A prefix of the ID of the backup to restore. Default: the newest consistent or accepted backup of a claim with this name. */
  readonly backup: string | undefined;
  /**
   * For a volume with separate data on each node, the node whose data is restored. For other volumes, this means the
   * same as `to`.
   */
  readonly node: string | undefined;
  /**
   * The node to restore the data to. Default: the claim's current node or, if that node was declared powered off, any
   * node that suits the claim's pods.
   */
  readonly to: string | undefined;
  /** If true, the claim's existing files may be discarded. */
  readonly replace: boolean;
}

/**
 * Restores the files of a PersistentVolumeClaim from a backup in the cluster's repository.
 * @throws OperatingError `NO_REPOSITORY`, and the errors of `chooseClaimBackup` and `replaceClaim`. The claim is then
 *   unchanged.
 */
export function restoreClaimFiles(session: BackupSession, request: ClaimRestore): Promise<void> {
  const { namespace, name, node, to, replace, dropAttributes, newName } = request;
  return withOwnBackups(session, async (context, backups) => {
    const claims = await listClaims(context, { namespace });
    const backup = chooseClaimBackup(backups, { namespace, name, node }, request.backup, claims);
    const newest = listClaimBackups(backups, { namespace, name, node }).at(-1);
    if (request.backup === undefined && newest && newest !== backup)
      context.report(
        `Warning: the newer ${describeBackup(newest)} may be inconsistent or partial, so only --backup restores it`,
      );
    const warning = warnAbout(backup, claims);
    if (warning !== undefined) {
      const sound = backups.findLast(
        (one) => deepEqual(one.subject, backup.subject) && one.outcome === 'consistent' && one.caveat === undefined,
      );
      const other = sound ? `. The last consistent copy is ${describeBackup(sound)}` : '';
      context.report(`Warning: ${warning}${other}`);
    }
    const target = { namespace, name: newName ?? name };
    if (newName !== undefined) await createTarget(context, target, { backup, replace });
    const ownNode = backup.subject.kind === 'claim' && newName === undefined ? backup.subject.node : undefined;
    await fillClaim(context, target, { backup, node: to ?? node ?? ownNode, replace, dropAttributes });
  });
}

/** Calls `use` with the cluster's backups, oldest first. */
export async function withOwnBackups<T>(
  session: BackupSession,
  use: (context: RestoreContext, backups: readonly Backup[]) => Promise<T>,
): Promise<T> {
  const { access } = requireSettings(await readRecords(session.etcd, session));
  return await withRestic(access, session, async (restic) =>
    use({ ...session, restic }, filterByCluster(await readCatalog(restic), readClusterId(session.state)).backups),
  );
}

/** Creates the claim for a rehearsal. It has no labels or owners, so that nothing mistakes it for the original. */
async function createTarget(
  { api, signal }: RestoreContext,
  claim: ClaimName,
  { backup, replace }: { readonly backup: Backup; readonly replace: boolean },
): Promise<void> {
  const claims = api.resource(persistentVolumeClaims);
  const existing = await unlessNotFound(claims.get(claim, { signal }));
  if (existing && !awaitsData(existing) && !replace)
    throw new OperatingError(
      'VOLUME_UNUSABLE',
      `claim ${nameKey(claim)} exists: choose another name, or pass --replace`,
    );
  if (existing) return;
  const { items } = await api.resource(storageClasses).list({ signal });
  const spec = {
    accessModes: ['ReadWriteOnce'],
    storageClassName: items.find(({ provisioner }) => provisioner === localProvisioner)?.metadata.name,
    resources: { requests: { storage: backup.request ?? `${Math.ceil((2 * backup.sizeBytes) / 2 ** 20)}Mi` } },
  };
  const metadata = { ...claim, annotations: { [awaitingDataAnnotation]: 'true' } };
  await claims.create({ apiVersion: 'v1', kind: 'PersistentVolumeClaim', metadata, spec }, { signal });
}

export async function fillClaim(
  context: RestoreContext,
  claim: ClaimName,
  { backup, ...placement }: Omit<Replacement, 'archive'> & { readonly backup: Backup },
): Promise<void> {
  const { subject, footprint, caveat, takenMs: copiedMs } = backup;
  // The archive is the larger figure if the files came from a compressing file system.
  const sizeBytes = Math.max(backup.sizeBytes, footprint?.bytes ?? 0);
  const isRenamed = subject.kind === 'claim' && nameKey(subject) !== nameKey(claim);
  const title = `${describeSubject(subject)}${isRenamed ? ` as ${subject.namespace === claim.namespace ? claim.name : nameKey(claim)}` : ''}`;
  const archive = (): AsyncIterable<Uint8Array> => {
    context.report(`restoring ${title} from ${describeBackup(backup)}`);
    return readBackup(context.restic, backup);
  };
  const { node } = await replaceClaim(context, claim, { ...placement, archive, sizeBytes, inodes: footprint?.inodes });
  if (subject.kind === 'claim' && !isRenamed)
    await inheritBackups(context, claim, { origin: backup.origin ?? subject.uid, node, copiedMs, caveat });
  context.report(`restored ${title}${node === undefined ? '' : ` to node ${node}`}`);
}
