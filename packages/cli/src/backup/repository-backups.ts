/**
 * Implements the commands for backups in a restic repository: `backup schedule`, `backup now`, `backup list`,
 * `restore --repository` and `volume restore`.
 */
import {
  type Backup,
  type Catalog,
  type RepositoryAccess,
  type RepositoryFlags as RequiredFlags,
  deleteBackups,
  describeSubject,
  oldestFirst,
  readRepositoryAccess,
  redactUrls,
  shortId,
  warnAbout,
} from '@flotilla/backup';
import { OperatingError, shellWord, sizeText, textTable } from '@flotilla/base';
import { tuneForBackup } from '@flotilla/base/daemon';
import * as maintenance from '@flotilla/machines/maintenance';
import { type BackupPolicy, changeBackupPolicy } from '@flotilla/volumes';
import { askYesOrNo, confirmLoss } from '../terminal/ask.ts';
import { timeText } from '../terminal/units.ts';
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
  readonly at?: string;
  readonly maxWait?: string;
  readonly keep?: string;
  readonly keepWeekly?: string;
  readonly keepMonthly?: string;
  readonly off?: boolean;
  readonly yes?: boolean;
}

export interface BackupPolicyFlags extends StateFlags {
  readonly namespace: string;
  readonly undo?: boolean;
}

export interface BackupDeleteFlags extends StateFlags {
  readonly run?: boolean;
  readonly yes?: boolean;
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
  readonly as?: string;
  readonly to?: string;
  readonly replace?: boolean;
  readonly dropAttributes?: boolean;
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
    await maintenance.removeBackupSchedule(context, (server) => {
      writeReport('No backup can be restored without the password. `--interval 0` stops the backups and keeps it.');
      const action = `delete the backup repository's location and password from the cluster of server ${server}`;
      return confirmLoss({ action, yes: flags.yes });
    });
    return program.screen.write(
      'Backups are off, and the repository settings are removed from the cluster. Existing backups stay in the repository.\n',
    );
  }
  const { interval, at, maxWait } = flags;
  const [keep, keepWeekly, keepMonthly] = [flags.keep, flags.keepWeekly, flags.keepMonthly].map((text) =>
    text === undefined ? undefined : Number(text.trim() || NaN),
  );
  const change = { access: readAccess(flags), interval, at, maxWait, keep, keepWeekly, keepMonthly };
  const settings = await maintenance.changeBackupSchedule(change, context);
  program.screen.write(`${describeSchedule(settings, { isNewAccess: change.access !== undefined })}\n`);
}

export function describeSchedule(
  settings: Awaited<ReturnType<typeof maintenance.changeBackupSchedule>>,
  { isNewAccess }: { readonly isNewAccess: boolean },
): string {
  const { access, interval, at, maxWait, keep, keepWeekly, keepMonthly, isPaused } = settings;
  const when = interval === '0' ? 'only by `flotilla backup now`' : `every ${interval}${at ? ` from ${at} UTC` : ''}`;
  const kept = [keep, keepWeekly && `${keepWeekly} weekly`, keepMonthly && `${keepMonthly} monthly`].filter(Boolean);
  const lines = [
    `The cluster is backed up to ${redactUrls(access.location)} ${when}, and keeps the last ${kept.join(' and ')}.`,
    ...(maxWait === undefined ? [] : [`A backup waits up to ${maxWait} for the hooks and pods of each namespace.`]),
    ...(isPaused
      ? [
          `Backups are paused since the restore. \`flotilla backup schedule --interval ${shellWord(interval)}\` resumes them.`,
        ]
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

export async function now(flags: StateFlags & { readonly expire?: boolean }, program: ProgramContext): Promise<void> {
  tuneForBackup();
  const { failures } = await maintenance.backUpNow(machineContext(flags, program), {
    expires: flags.expire ?? false,
  });
  if (failures.length > 0)
    throw new OperatingError('BACKUP_INCOMPLETE', ['the backup is not complete:', ...failures].join('\n  '));
  program.screen.write('The backup is complete.\n');
}

export async function cancel(flags: StateFlags, program: ProgramContext): Promise<void> {
  const wasRunning = await maintenance.cancelBackup(machineContext(flags, program));
  program.screen.write(wasRunning ? 'The backup is cancelled.\n' : 'No backup is running.\n');
}

export async function remove(ids: readonly string[], flags: BackupDeleteFlags, program: ProgramContext): Promise<void> {
  const confirm = async (plan: readonly string[]): Promise<void> => {
    program.screen.write(`${plan.join('\n')}\n`);
    if (flags.yes === true || (process.stdin.isTTY && (await askYesOrNo('Delete them?')))) return;
    throw new OperatingError('NOT_CONFIRMED', 'nothing was deleted: --yes confirms the deletion');
  };
  await maintenance.withSession(machineContext(flags, program), (session) =>
    deleteBackups(session, { ids, includesRuns: flags.run ?? false, confirm }),
  );
  program.screen.write('The backups are deleted.\n');
}

export async function setPolicy(
  { name, policy }: { readonly name: string; readonly policy: BackupPolicy },
  flags: BackupPolicyFlags,
  program: ProgramContext,
): Promise<void> {
  const { namespace, undo = false } = flags;
  const present = await maintenance.withSession(machineContext(flags, program), (session) =>
    changeBackupPolicy(session, { namespace, name }, { policy, undo }),
  );
  const effects = {
    exclude: 'is excluded from backups, and starts empty after a restore',
    accept: 'is backed up without warnings about inconsistent or partial copies',
  };
  program.screen.write(`Claim ${namespace}/${name} ${present ? effects[present] : 'is backed up as usual'}.\n`);
}

export async function list(flags: BackupListFlags, program: ProgramContext): Promise<void> {
  const context = { ...machineContext(flags, program), report: writeReport };
  const backups = await maintenance.listBackups(readAccess(flags), context);
  program.screen.write(`${formatBackups(backups, flags)}\n`);
}

function describeCopy({ outcome, caveat, isAccepted }: Backup): string {
  const word = caveat === 'partial' ? caveat : (outcome ?? '-');
  return caveat !== undefined && isAccepted === true ? `${word}, accepted` : word;
}

export function formatBackups({ backups, omissions }: Catalog, { output }: Pick<BackupListFlags, 'output'>): string {
  const entries = oldestFirst([
    ...backups.map((copy) => ({ ...copy, copy })),
    ...omissions.map((omission) => ({ ...omission, copy: undefined })),
  ]);
  if (output === 'json') {
    const items = entries.map(({ takenMs, clusterId: cluster, run, subject, outcome, copy }) => {
      const { id, sizeBytes, isEmpty, caveat, isAccepted, occasion } = copy ?? {};
      const time = new Date(takenMs).toISOString();
      return { id, time, cluster, run, ...subject, sizeBytes, isEmpty, outcome, caveat, isAccepted, occasion };
    });
    return JSON.stringify(items, undefined, 2);
  }
  if (entries.length === 0) return 'No backups yet';
  const rows = entries.map(({ takenMs, clusterId, subject, outcome, copy }) => [
    copy ? shortId(copy) : '-',
    timeText(takenMs),
    clusterId,
    ...(copy ? [copy.isEmpty ? 'empty' : sizeText(copy.sizeBytes), describeCopy(copy)] : ['-', outcome]),
    `${describeSubject(subject)}${copy?.occasion === 'manual' ? ' (manual)' : ''}`,
  ]);
  const newest = new Map(backups.map((one) => [`${one.clusterId} ${describeSubject(one.subject)}`, one]));
  const warnings = [...newest.values()].flatMap((one) => warnAbout(one) ?? []).map((text) => `\n! ${text}`);
  return [textTable([['ID', 'TAKEN', 'CLUSTER', 'SIZE', 'OUTCOME', 'CONTENT'], ...rows]), ...warnings].join('\n');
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
  const { takenMs, areOldMachinesOff, leftOut, failures, warnings } = outcome;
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
    ...warnings.map((text) => `Warning: ${text}`),
  ];
}

export function restoreVolume(name: string, flags: VolumeRestoreFlags, program: ProgramContext): Promise<void> {
  const { namespace, backup, node, to, as: newName, replace = false, dropAttributes } = flags;
  return maintenance.restoreClaim(
    { namespace, name, backup, node, to, newName, replace, dropAttributes },
    machineContext(flags, program),
  );
}
