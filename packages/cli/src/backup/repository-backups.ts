/**
 * Implements the commands for backups in a restic repository: `backup schedule`, `backup now`, `backup list`,
 * `restore --repository` and `volume restore`.
 */
import {
  type RepositoryAccess,
  type RepositoryFlags as RequiredFlags,
  describeSubject,
  readRepositoryAccess,
  redactUrls,
  shortId,
} from '@flotilla/backup';
import { OperatingError } from '@flotilla/base';
import { tuneForBackup } from '@flotilla/cluster';
import * as maintenance from '@flotilla/machines/maintenance';
import { askYesOrNo } from '../terminal/ask.ts';
import { textTable } from '../terminal/text-table.ts';
import { sizeText, timeText } from '../terminal/units.ts';
import { describeLostChanges } from './backup.ts';
import type { ProgramContext } from '../terminal/context.ts';
import {
  type SetUpFlags,
  type StateFlags,
  machineContext,
  machineFlags,
  nextSteps,
  withService,
} from '../machine/machine.ts';
import { writeReport } from '../terminal/screen.ts';

type RepositoryFlags = Partial<RequiredFlags>;

export interface BackupScheduleFlags extends StateFlags, RepositoryFlags {
  readonly interval?: string;
  readonly keep?: string;
  readonly off?: boolean;
}

export interface BackupListFlags extends StateFlags, RepositoryFlags {
  readonly output?: 'json';
}

export interface RestoreFlags extends SetUpFlags, RepositoryFlags {
  readonly backup?: string;
  readonly oldMachinesAreOff?: boolean;
}

export interface VolumeRestoreFlags extends StateFlags {
  readonly namespace: string;
  readonly backup?: string;
  readonly node?: string;
  readonly to?: string;
  readonly replace?: boolean;
}

/**
 * Reads the repository's location and credentials from the flags and the files that they name. Returns undefined if
 * `--repository` is not given.
 */
function readAccess(flags: RepositoryFlags): RepositoryAccess | undefined {
  const { repository, passwordFile, envFile, sshKey, sshKnownHosts } = flags;
  if (repository !== undefined) return readRepositoryAccess({ ...flags, repository });
  if ((passwordFile ?? envFile ?? sshKey ?? sshKnownHosts) === undefined) return undefined;
  throw new OperatingError('INVALID_OPTIONS', '--password-file, --env-file and the --ssh flags need --repository');
}

export async function schedule(flags: BackupScheduleFlags, program: ProgramContext): Promise<void> {
  const context = machineContext(flags, program);
  if (flags.off === true) {
    await maintenance.removeBackupSchedule(context);
    return program.screen.write(
      'Backups are off, and the repository settings are removed from the cluster. Existing backups stay in the repository.\n',
    );
  }
  const change = {
    access: readAccess(flags),
    interval: flags.interval,
    keep: flags.keep === undefined ? undefined : Number(flags.keep),
  };
  const settings = await maintenance.changeBackupSchedule(change, context);
  program.screen.write(`${describeSchedule(settings, { isNewAccess: change.access !== undefined })}\n`);
}

export function describeSchedule(
  { access, interval, keep, isPaused }: Awaited<ReturnType<typeof maintenance.changeBackupSchedule>>,
  { isNewAccess }: { readonly isNewAccess: boolean },
): string {
  const when = interval === '0' ? 'only by `flotilla backup now`' : `every ${interval}`;
  const lines = [
    `The cluster is backed up to ${redactUrls(access.location)} ${when}, and keeps the last ${keep}.`,
    ...(isPaused
      ? [`Backups are paused since the restore. \`flotilla backup schedule --interval ${interval}\` resumes them.`]
      : []),
    ...(isNewAccess
      ? [
          ...(access.location.startsWith('/')
            ? ['Only servers that have this directory take backups. Mount it on each of them.']
            : []),
          '`flotilla backup now` takes a backup immediately.',
          '',
          'Store the password somewhere else, outside this cluster, together with what is needed to reach the repository.',
          'No backup can be restored without the password, and if the servers are lost, so is their copy of it.',
        ]
      : []),
  ];
  return lines.join('\n');
}

export async function now(flags: StateFlags, program: ProgramContext): Promise<void> {
  tuneForBackup();
  const failures = await maintenance.backUpNow(machineContext(flags, program));
  if (failures.length > 0)
    throw new OperatingError('BACKUP_INCOMPLETE', ['the backup is not complete:', ...failures].join('\n  '));
  program.screen.write('The backup is complete.\n');
}

export async function list(flags: BackupListFlags, program: ProgramContext): Promise<void> {
  const context = { ...machineContext(flags, program), report: writeReport };
  const backups = await maintenance.listBackups(readAccess(flags), context);
  program.screen.write(`${formatBackups(backups, flags)}\n`);
}

export function formatBackups(
  backups: Awaited<ReturnType<typeof maintenance.listBackups>>,
  { output }: Pick<BackupListFlags, 'output'>,
): string {
  if (output === 'json') {
    const items = backups.map(({ id, takenMs, clusterId: cluster, run, subject, sizeBytes, isEmpty }) => ({
      id,
      time: new Date(takenMs).toISOString(),
      cluster,
      run,
      ...subject,
      sizeBytes,
      isEmpty,
    }));
    return JSON.stringify(items, undefined, 2);
  }
  const rows = backups.map((backup) => [
    shortId(backup),
    timeText(backup.takenMs),
    backup.clusterId,
    backup.isEmpty ? 'empty' : sizeText(backup.sizeBytes),
    describeSubject(backup.subject),
  ]);
  const heading = ['ID', 'TAKEN', 'CLUSTER', 'SIZE', 'CONTENT'];
  return rows.length === 0 ? 'No backups yet' : textTable([heading, ...rows]);
}

export async function restore(flags: RestoreFlags, program: ProgramContext): Promise<void> {
  const access = readAccess(flags);
  if (!access) throw new OperatingError('INVALID_OPTIONS', 'give a backup file, or --repository and --password-file');
  const areOldMachinesOff = flags.oldMachinesAreOff ?? false;
  const askIfOff = async (names: readonly string[]): Promise<boolean> => {
    const effect =
      names.length === 0 ? 'resumes the backups' : `removes ${names.join(', ')} and restores their volumes here`;
    return (
      process.stdin.isTTY && (await askYesOrNo(`Are all machines of the old cluster off? Answering yes ${effect}.`))
    );
  };
  let failures: readonly string[] = [];
  await withService(flags, program, async (options) => {
    const request = { ...machineFlags(flags), access, backup: flags.backup, areOldMachinesOff, askIfOff };
    const restored = await maintenance.restoreFromRepository(request, options);
    failures = restored.outcome?.failures ?? [];
    return [...describeOutcome(restored), ...nextSteps(restored, options)];
  });
  if (failures.length > 0)
    throw new OperatingError(
      'RESTORE_INCOMPLETE',
      'not everything was restored: fix the problems that are listed above, and run the command again',
    );
}

export function describeOutcome({ outcome }: maintenance.RepositoryRestoreResult): readonly string[] {
  if (!outcome) return [];
  const { takenMs, areOldMachinesOff, leftOut, failures } = outcome;
  const missing = [...failures, ...leftOut];
  return [
    ...describeLostChanges(`after ${timeText(takenMs)}`, { areOldNodesRemoved: areOldMachinesOff }),
    ...(areOldMachinesOff
      ? []
      : [
          'Backups are paused, because the old cluster may still write to the repository: see `flotilla backup schedule`.',
          'If all old machines are off, repeat this command with --old-machines-are-off. That restores all volumes here, and resumes the backups.',
        ]),
    '',
    ...(missing.length === 0
      ? ['The store, the keys, the volumes and the shared images are restored.']
      : ['Not restored:', ...missing.map((line) => `  - ${line}`)]),
  ];
}

export function restoreVolume(name: string, flags: VolumeRestoreFlags, program: ProgramContext): Promise<void> {
  const { namespace, backup, node, to, replace = false } = flags;
  return maintenance.restoreClaim({ namespace, name, backup, node, to, replace }, machineContext(flags, program));
}
