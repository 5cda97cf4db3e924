/** Implements `flotilla restore` from a backup file. It runs `init` with the keys and the store from the backup. */
import { pauseBackups } from '@flotilla/backup';
import { errorMessageOf } from '@flotilla/base';
import { readMachineRecord, waitUntil } from '@flotilla/cluster';
import { describeRelease, listClaims, resetClaim } from '@flotilla/volumes';
import { type OpenedBackup, backupId, openBackupFile } from '../snapshots/backup-file.ts';
import { withScratch } from '../snapshots/cluster-snapshot.ts';
import type { MachineContext } from '../context.ts';
import { restoreScratch } from '../set-up/clean.ts';
import { privilegeProblems, throwOnProblems } from '../set-up/preflight.ts';
import type { MachineFlags } from '../set-up/request.ts';
import { type SetUpOptions, type SetUpResult, setUpMachine } from '../set-up/set-up.ts';
import { withSession } from './backup.ts';

export interface RestoreRequest extends MachineFlags {
  readonly file: string;
  readonly passphrase: () => Promise<string>;
}

export interface RestoreResult extends SetUpResult {
  /**
   * The backup that was restored. Undefined if the machine had already been restored from this backup, and was only
   * resumed.
   */
  readonly backup: Pick<OpenedBackup, 'takenAt'> | undefined;
}

/**
 * Restores a cluster on this machine from a backup file.
 * @throws OperatingError if the restore fails, with the cause in its message. All changes to the machine are then
 *   undone.
 */
export async function restoreCluster(
  { file, passphrase, ...flags }: RestoreRequest,
  options: SetUpOptions,
): Promise<RestoreResult> {
  const { state, service, report } = options;
  throwOnProblems(privilegeProblems());
  const [known, id] = [readMachineRecord(state), await backupId(file)];
  if (known?.isComplete === true) {
    const advice = '`flotilla leave` first, or go back to a snapshot with `flotilla recover --snapshot FILE`';
    throwOnProblems(known.backupId === id ? [] : [`this machine is part of a cluster: ${advice}`]);
    report('this machine has been restored from that backup before, and keeps its present data');
    return { ...(await setUpMachine({ type: 'init', ...flags }, options)), backup: undefined };
  }
  throwOnProblems(service.problems());
  const archive = { file, passphrase: await passphrase() };
  report(`decrypting ${file}`);
  return await withScratch(restoreScratch(state), async (directory) => {
    const backup = await openBackupFile(archive, directory);
    const tlsSans = [...backup.tlsSans, ...(flags.tlsSans ?? [])];
    const restoreSteps = {
      afterStart: () => waitUntil(options, () => withSession(options, pauseBackups).then(() => undefined)),
    };
    const result = await setUpMachine(
      { type: 'init', ...flags, ...backup.settings, tlsSans, backup, restoreSteps },
      options,
    );
    for (const problem of await settleMissingVolumes(options)) report(problem);
    return { ...result, backup };
  });
}

/**
 * Resets the missing claims that are excluded from backups, and returns a message for each claim without data. Volumes
 * on other machines cannot be checked until those machines have reconnected.
 */
async function settleMissingVolumes(context: MachineContext): Promise<readonly string[]> {
  try {
    return await withSession(context, async (session) => {
      const messages: string[] = [];
      for (const claim of await listClaims(session)) {
        const { namespace, name, node, state, problem = '' } = claim;
        if (claim.awaitsData) messages.push(`claim ${namespace}/${name} awaits its data: ${describeRelease(claim)}`);
        if (state !== 'missing') continue;
        const isExcluded = claim.backupPolicy === 'exclude';
        if (isExcluded) await resetClaim(session, { namespace, name }, { node });
        messages.push(isExcluded ? `claim ${namespace}/${name} is excluded from backups, and starts empty` : problem);
      }
      return messages;
    });
  } catch (error) {
    return [`the volumes could not be checked (${errorMessageOf(error)}): see \`flotilla status\``];
  }
}
