/** Implements `flotilla volume restore`, which restores one PersistentVolumeClaim from the backup repository. */
import { type ClaimName, type Replacement, replaceClaim } from '@flotilla/volumes';
import { type Backup, describeSubject, filterByCluster } from '../repository/catalog.ts';
import { chooseClaimBackup, describeBackup } from '../repository/choice.ts';
import { readBackup, readCatalog } from '../repository/repository.ts';
import { type Restic, withRestic } from '../repository/restic.ts';
import { readClusterId } from '../run/run.ts';
import { type BackupSession, requireSettings } from '../run/session.ts';
import { readRecords } from '../schedule/records.ts';

export interface ClaimRestore extends ClaimName {
  /** A prefix of the ID of the backup to restore. Default: the newest backup of a claim with this name. */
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
export async function restoreClaimFiles(session: BackupSession, request: ClaimRestore): Promise<void> {
  const { namespace, name, node, to, replace } = request;
  const { access } = requireSettings(await readRecords(session.etcd, session));
  await withRestic(access, session, async (restic) => {
    const { backups } = filterByCluster(await readCatalog(restic), readClusterId(session.state));
    const backup = chooseClaimBackup(backups, { namespace, name, node }, request.backup);
    const ownNode = backup.subject.kind === 'claim' ? backup.subject.node : undefined;
    await fillClaim({ ...session, restic }, { namespace, name }, { backup, node: to ?? node ?? ownNode, replace });
  });
}

export async function fillClaim(
  session: BackupSession & { readonly restic: Restic },
  claim: ClaimName,
  { backup, ...placement }: Omit<Replacement, 'archive'> & { readonly backup: Backup },
): Promise<void> {
  const title = describeSubject(backup.subject);
  const archive = (): AsyncIterable<Uint8Array> => {
    session.report(`restoring ${title} from ${describeBackup(backup)}`);
    return readBackup(session.restic, backup);
  };
  const { node } = await replaceClaim(session, claim, { ...placement, archive });
  session.report(`restored ${title}${node === undefined ? '' : ` to node ${node}`}`);
}
