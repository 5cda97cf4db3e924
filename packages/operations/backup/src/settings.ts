/** Implements `flotilla backup schedule` and `flotilla backup list`. */
import { existsSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { OperatingError, errorCodeOf, errorMessageOf } from '@flotilla/base';
import { listClaims } from '@flotilla/volumes';
import { type RepositoryAccess, isDirectory } from './repository/access.ts';
import { type Catalog, filterByCluster } from './repository/catalog.ts';
import { isAccepted } from './repository/caveats.ts';
import { openRepository, readCatalog } from './repository/repository.ts';
import { type Restic, withRestic } from './repository/restic.ts';
import { readClusterId } from './run/run.ts';
import { type BackupSession, publishReport, requireSettings } from './run/session.ts';
import {
  type BackupSettings,
  type ScheduleOptions,
  encryptSettings,
  readRecords,
  recordKeys,
} from './schedule/records.ts';
import { checkSchedule, defaultSchedule } from './schedule/timing.ts';

/** A change to the backup schedule. A field that is undefined keeps its current value, and `at: 'any'` unsets. */
export interface ScheduleChange extends Omit<ScheduleOptions, 'interval' | 'keep'> {
  readonly access: RepositoryAccess | undefined;
  readonly interval: string | undefined;
  readonly keep: number | undefined;
}

/**
 * Creates or changes the backup schedule for all servers, and initializes the repository if it is new. If `change` sets
 * no field, this only returns the current settings.
 * @throws OperatingError `INVALID_SCHEDULE`, `NO_REPOSITORY`, and the errors of `openRepository`
 */
export async function changeSettings(session: BackupSession, change: ScheduleChange): Promise<BackupSettings> {
  const records = await readRecords(session.etcd, session);
  const before = records.settings;
  const options: ScheduleOptions = {
    interval: change.interval ?? before?.interval ?? defaultSchedule.interval,
    at: change.at === 'any' ? undefined : (change.at ?? before?.at),
    maxWait: change.maxWait ?? before?.maxWait,
    keep: change.keep ?? before?.keep ?? defaultSchedule.keep,
    keepWeekly: change.keepWeekly ?? before?.keepWeekly,
    keepMonthly: change.keepMonthly ?? before?.keepMonthly,
  };
  checkSchedule(options);
  if (Object.values(change).every((value) => value === undefined)) return requireSettings(records);
  const access = change.access ?? requireSettings(records).access;
  const repositoryId = change.access
    ? await withRestic(access, session, (restic) => openOrCreate(restic, before, session))
    : requireSettings(records).repositoryId;
  const isNew = repositoryId !== before?.repositoryId;
  const sinceMs = isNew ? session.clock.wallMs() : before.sinceMs;
  const isPaused = before?.isPaused === true && (change.access ?? change.interval) === undefined;
  const alignedMs = options.at === before?.at ? before?.alignedMs : session.clock.wallMs();
  const settings = { access, repositoryId, ...options, alignedMs, sinceMs, isPaused };
  await writeSettings(session, settings, { clearsHistory: isNew });
  return settings;
}

/**
 * Pauses scheduled backups. This is used after a restore from a file, because the original cluster may still be running
 * and writing to the same repository.
 */
export async function pauseBackups(session: BackupSession): Promise<void> {
  const { settings } = await readRecords(session.etcd, session);
  if (!settings) return;
  await writeSettings(session, { ...settings, isPaused: true }, { clearsHistory: false });
  session.report('scheduled backups are paused; `flotilla backup schedule` says how to resume them');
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

/**
 * Opens the restic repository, and initializes it first if it does not exist. Refuses to recreate a repository that the
 * cluster was already using.
 * @returns the repository's ID
 */
async function openOrCreate(
  restic: Restic,
  before: BackupSettings | undefined,
  session: BackupSession,
): Promise<string> {
  const { location, report } = restic;
  const refusal = (text: string): OperatingError => new OperatingError('REPOSITORY_MISSING', text);
  try {
    return await openRepository(restic);
  } catch (error) {
    if (errorCodeOf(error) !== 'REPOSITORY_MISSING') throw error;
    const advice = 'If it is lost for good, run `flotilla backup schedule --off`, and then this command again';
    if (before?.access.location === location)
      throw refusal(`the cluster's repository is not there: ${errorMessageOf(error)}. ${advice}`);
  }
  if (isDirectory(location) && !existsSync(dirname(location)))
    throw refusal(`${dirname(location)} does not exist: mount the disk for the backups there, or create the directory`);
  await restic.run(['init']);
  report('created a new repository');
  if (isDirectory(location) && statSync(location).dev === statSync(session.state.root).dev)
    report(
      `warning: ${location} is on the same disk as the cluster's data, so a failure of that disk destroys the backups too`,
    );
  return await openRepository(restic);
}

/**
 * Returns this cluster's catalog, in which `isAccepted` reflects the present policy of each claim.
 * @throws OperatingError `NO_REPOSITORY`
 */
export async function listOwnBackups(session: BackupSession): Promise<Catalog> {
  const { access } = requireSettings(await readRecords(session.etcd, session));
  const catalog = filterByCluster(await withRestic(access, session, readCatalog), readClusterId(session.state));
  if (catalog.backups.every(({ caveat }) => caveat === undefined)) return catalog;
  const claims = await listClaims(session);
  return { ...catalog, backups: catalog.backups.map((one) => ({ ...one, isAccepted: isAccepted(one, claims) })) };
}
