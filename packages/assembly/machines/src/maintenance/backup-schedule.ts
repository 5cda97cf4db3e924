/** `flotilla backup schedule` and `flotilla backup list`. */
import { existsSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { OperatingError, errorCodeOf } from '@flotilla/base';
import { type RepositoryAccess, isDirectory } from '../backup/repository/access.ts';
import { type Backup, filterByCluster } from '../backup/repository/catalog.ts';
import { openRepository, readCatalog } from '../backup/repository/repository.ts';
import { type Restic, withRestic } from '../backup/repository/restic.ts';
import { readClusterId } from '../backup/run/run.ts';
import { type BackupSession, publishReport, requireSettings } from '../backup/run/session.ts';
import { type BackupSettings, encryptSettings, readRecords, recordKeys } from '../backup/schedule/records.ts';
import { checkSchedule, defaultSchedule } from '../backup/schedule/timing.ts';
import { withSession } from './backup.ts';
import type { MachineContext } from '../context.ts';

/** A field that is undefined keeps its present value. */
export interface ScheduleChange {
  readonly access: RepositoryAccess | undefined;
  readonly interval: string | undefined;
  readonly keep: number | undefined;
}

/**
 * Sets up or changes the schedule of all servers, and creates the repository if it is new. An empty change only reads.
 * @throws OperatingError `INVALID_SCHEDULE`, `NO_REPOSITORY`, and those of `openRepository`
 */
export function changeBackupSchedule(change: ScheduleChange, context: MachineContext): Promise<BackupSettings> {
  return withSession(context, async (session) => {
    const records = await readRecords(session.etcd, session);
    const before = records.settings;
    const { interval = before?.interval ?? defaultSchedule.interval, keep = before?.keep ?? defaultSchedule.keep } =
      change;
    checkSchedule({ interval, keep });
    if ((change.access ?? change.interval ?? change.keep) === undefined) return requireSettings(records);
    const access = change.access ?? requireSettings(records).access;
    const repositoryId = change.access
      ? await withRestic(access, context, (restic) => openOrCreate(restic, before, context))
      : requireSettings(records).repositoryId;
    const isNew = repositoryId !== before?.repositoryId;
    const sinceMs = isNew ? context.clock.wallMs() : before.sinceMs;
    const isPaused = before?.isPaused === true && (change.access ?? change.interval) === undefined;
    const settings = { access, repositoryId, interval, keep, sinceMs, isPaused };
    await writeSettings(session, settings, { clearsHistory: isNew });
    return settings;
  });
}

/** Makes the cluster forget the repository and its password. The backups stay in the repository. */
export function removeBackupSchedule(context: MachineContext): Promise<void> {
  return withSession(context, (session) => writeSettings(session, undefined, { clearsHistory: true }));
}

/** For a cluster that was restored from a file: the original may still run, and write to the same repository. */
export function pauseBackups(context: MachineContext): Promise<void> {
  return withSession(context, async (session) => {
    const { settings } = await readRecords(session.etcd, session);
    if (!settings) return;
    await writeSettings(session, { ...settings, isPaused: true }, { clearsHistory: false });
    context.report('scheduled backups are paused; `flotilla backup schedule` says how to resume them');
  });
}

export async function writeSettings(
  session: BackupSession,
  settings: BackupSettings | undefined,
  { clearsHistory }: { readonly clearsHistory: boolean },
): Promise<void> {
  const { etcd, state, signal } = session;
  const key = recordKeys.settings;
  const success = [
    settings
      ? ({ type: 'put', key, value: encryptSettings(settings, state) } as const)
      : ({ type: 'deleteRange', key } as const),
    ...(clearsHistory ? [{ type: 'deleteRange', key: recordKeys.history } as const] : []),
  ];
  await etcd.kv.txn({ success }, { signal });
  await publishReport(session);
}

/** @returns the repository's ID */
async function openOrCreate(
  restic: Restic,
  before: BackupSettings | undefined,
  context: MachineContext,
): Promise<string> {
  const { location, report } = restic;
  try {
    return await openRepository(restic);
  } catch (error) {
    if (errorCodeOf(error) !== 'REPOSITORY_MISSING') throw error;
  }
  const refusal = (text: string): OperatingError => new OperatingError('REPOSITORY_MISSING', text);
  if (before?.access.location === location) {
    const advice = 'if it is lost for good, run `flotilla backup schedule --off`, and then this command again';
    throw refusal(`the cluster's repository is not there: check that its disk is mounted on this machine; ${advice}`);
  }
  if (isDirectory(location) && !existsSync(dirname(location)))
    throw refusal(`${dirname(location)} does not exist: mount the disk for the backups there, or create the directory`);
  await restic.run(['init']);
  report('created a new repository');
  if (isDirectory(location) && statSync(location).dev === statSync(context.state.root).dev)
    report(`warning: ${location} is on the same disk as the cluster's data, so the loss of that disk takes both`);
  return await openRepository(restic);
}

/**
 * Returns the complete backups, oldest first.
 * @param access lists those of all clusters in that repository, on any machine. Default: this cluster's own.
 */
export async function listBackups(
  access: RepositoryAccess | undefined,
  context: MachineContext,
): Promise<readonly Backup[]> {
  if (access) return (await withRestic(access, context, readCatalog)).backups;
  const settings = await withSession(context, async (session) =>
    requireSettings(await readRecords(session.etcd, session)),
  );
  return filterByCluster(await withRestic(settings.access, context, readCatalog), readClusterId(context.state)).backups;
}
