/**
 * Performs a backup run. While holding the backup lock, it backs up the store, the shared images and the claims,
 * checks the repository, and removes expired backups. If one step fails, the remaining steps still run.
 */
import { X509Certificate, createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError, errorCodeOf, errorMessageOf, poll, shellWord } from '@flotilla/base';
import { listClaims } from '@flotilla/volumes';
import { type Catalog, describeSubject, filterByCluster, seriesKey, shortId } from '../repository/catalog.ts';
import { type DataPart, checkRepository, chooseDataPart } from '../repository/check.ts';
import { forgetSnapshots, openRepository, readCatalog } from '../repository/repository.ts';
import { type Restic, withRestic } from '../repository/restic.ts';
import { planRetention } from '../repository/retention.ts';
import { type BackupLock, lockLost, requestCancellation, tryLock } from '../schedule/lock.ts';
import {
  type BackupHistory,
  type BackupRecords,
  type BackupSettings,
  type KeyDirectory,
  readRecords,
  recordKeys,
} from '../schedule/records.ts';
import { hasClockJumped, maxWaitMs } from '../schedule/timing.ts';
import { type RunLog, backUpClaims } from './claims.ts';
import { type RunContext, confirmCopy, copyToRepository } from './copy.ts';
import { backUpImages } from './images.ts';
import { runOwedHooks } from './pod-hooks.ts';
import { type BackupSession, publishReport, requireSettings } from './session.ts';

type LockedSession = BackupSession & { readonly lock: BackupLock };

export interface RunResult {
  readonly failures: readonly string[];
}

const lockPollMs = 1_000;

/** Tenants' hooks can cause any number of failures, but the history must fit into a ConfigMap. */
function abridge(failures: readonly string[]): readonly string[] {
  return failures.filter((_, index) => index < 25 || index >= failures.length - 25).map((text) => text.slice(0, 2_000));
}

/**
 * Returns the ID that identifies the cluster in a backup repository. The ID is derived from the CA's public key, so a
 * restored cluster keeps the same ID.
 */
export function readClusterId({ pki }: KeyDirectory): string {
  const { publicKey } = new X509Certificate(readFileSync(join(pki, 'ca.crt')));
  const hash = createHash('sha256').update(publicKey.export({ type: 'spki', format: 'der' }));
  return `flotilla-${hash.digest('hex').slice(0, 12)}`;
}

/**
 * Takes a backup for `flotilla backup now`, after waiting for any backup that is already in progress.
 * @param options.expires whether the backup counts as a scheduled one. Default: it stays until a person deletes it.
 * @throws OperatingError `NO_REPOSITORY`, `BACKUPS_PAUSED`, `BACKUP_CANCELLED`, `BACKUP_LOCK_LOST`, and the errors of
 *   `openRepository`
 */
export async function runManualBackup(session: BackupSession, { expires = false } = {}): Promise<RunResult> {
  const { isPaused, interval } = requireSettings(await readRecords(session.etcd, session));
  if (isPaused) {
    const advice = `once the old cluster is off, run \`flotilla backup schedule --interval ${shellWord(interval)}\``;
    throw new OperatingError('BACKUPS_PAUSED', `backups are paused since the restore: ${advice}`);
  }
  return await withBackupLock(session, (locked, records) => runBackup(locked, records, { isManual: !expires }));
}

/** Runs `work` under the backup lock, after waiting for a backup that is in progress. */
export async function withBackupLock<T>(
  session: BackupSession,
  work: (session: LockedSession, records: BackupRecords) => Promise<T>,
): Promise<T> {
  const { etcd, server, clock, signal, report } = session;
  const { lockHolder } = await readRecords(etcd, session);
  if (lockHolder !== undefined) report(`waiting for the backup on ${lockHolder} to end`);
  const lock = await poll(() => tryLock(etcd, server, signal), { clock, signal, interval: lockPollMs });
  return await whileLocked(session, lock, work);
}

/**
 * Cancels the running backup on whichever server takes it, and waits until it has ended.
 * @returns false if no backup was running
 */
export async function cancelRun({ etcd, clock, signal, report }: BackupSession): Promise<boolean> {
  if (!(await requestCancellation(etcd, signal))) return false;
  report('waiting for the running backup to release its claims and run its post-backup hooks');
  const hasEnded = async (): Promise<boolean> =>
    (await etcd.kv.range({ key: recordKeys.cancel }, { signal })).kvs.length === 0;
  await poll(hasEnded, { clock, signal, interval: lockPollMs });
  return true;
}

/**
 * Cleans up after an interrupted backup run, and takes a backup if one is still due. Does nothing if another process
 * holds the backup lock.
 */
export async function runScheduledWork(
  session: BackupSession,
  isDue: (records: BackupRecords) => boolean,
): Promise<void> {
  const lock = await tryLock(session.etcd, session.server, session.signal);
  if (!lock) return;
  await whileLocked(session, lock, async (locked, records) =>
    isDue(records) ? await runBackup(locked, records) : undefined,
  );
}

/**
 * Cleans up after the previous holder of the backup lock (runs its pending hooks and records an interrupted run), then
 * runs `work` and releases the lock.
 */
async function whileLocked<T>(
  session: BackupSession,
  lock: BackupLock,
  work: (session: LockedSession, records: BackupRecords) => Promise<T>,
): Promise<T> {
  const locked = { ...session, lock, signal: AbortSignal.any([session.signal, lock.lost, lock.cancelled]) };
  const startedMs = session.clock.wallMs();
  try {
    const { history } = await readRecords(session.etcd, locked);
    const hookFailures = await runOwedHooks(locked);
    if (history.lastRun) {
      const { state, server, failures } = history.lastRun;
      const isCutOff = state === 'running';
      const added = [...(isCutOff ? [`it was interrupted on ${server}`] : []), ...hookFailures];
      const lastRun = {
        ...history.lastRun,
        state: isCutOff ? 'interrupted' : state,
        failures: abridge([...(isCutOff ? [] : failures), ...added]),
      } as const;
      if (added.length > 0) await lock.writeHistory({ ...history, lastRun });
    }
    return await work(locked, await readRecords(session.etcd, locked));
  } catch (error) {
    if (lock.lost.aborted) throw lockLost();
    if (!lock.cancelled.aborted) throw error;
    // The run counts as finished, because an interrupted one would be repeated within minutes.
    const lastRun = { server: session.server, startedMs, state: 'finished', failures: ['it was cancelled'] } as const;
    await lock.writeHistory({ ...(await readRecords(session.etcd, session)).history, lastRun });
    throw lock.cancelled.reason;
  } finally {
    await publishReport(session);
    await lock
      .release()
      .catch((error: unknown) =>
        session.report(`the backup lock could not be released, and will expire by itself: ${errorMessageOf(error)}`),
      );
  }
}

async function runBackup(
  session: LockedSession,
  records: BackupRecords,
  { isManual = false } = {},
): Promise<RunResult> {
  const { lock, server, clock, state } = session;
  const [settings, { history }] = [requireSettings(records), records];
  return await withRestic(settings.access, session, async (restic) => {
    const clusterId = readClusterId(state);
    const catalog = filterByCluster(await openOwnRepository(restic, settings, { session, history }), clusterId);
    const run =
      [...catalog.backups, ...catalog.omissions, ...catalog.leftovers].reduce(
        (last, one) => Math.max(last, one.run),
        0,
      ) + 1;
    const started = { server, startedMs: clock.wallMs() };
    const { lastSuccessMs, verifiedPart } = history;
    // The previous run's failures are carried over, so that `flotilla status` shows them until the new run has
    // finished.
    await lock.writeHistory({
      lastSuccessMs,
      verifiedPart,
      lastRun: { ...started, state: 'running', failures: history.lastRun?.failures ?? [] },
    });
    await publishReport(session);
    const [failures, unrecorded]: [string[], string[]] = [[], []];
    const log: RunLog = {
      fail(text, options) {
        session.signal.throwIfAborted();
        session.report(`failed: ${text}`);
        failures.push(text);
        if (options?.isRecorded !== true) unrecorded.push(text);
      },
    };
    const jump = hasClockJumped(settings, history, started.startedMs) ? 'clock-jump' : undefined;
    const occasion = isManual ? 'manual' : jump;
    const verified = await runSteps({ ...session, restic, clusterId, run, occasion }, settings, { log, verifiedPart });
    await lock.writeHistory({
      lastSuccessMs: failures.length === 0 ? started.startedMs : lastSuccessMs,
      verifiedPart: verified ?? verifiedPart,
      lastRun: { ...started, state: 'finished', failures: abridge(unrecorded) },
    });
    return { failures };
  });
}

/**
 * Opens the repository, checks that it is the configured one, and returns its catalog. If that fails, records the
 * reason and throws, so that another server can take the backup.
 */
async function openOwnRepository(
  restic: Restic,
  { repositoryId }: BackupSettings,
  { session, history }: { readonly session: LockedSession; readonly history: BackupHistory },
): Promise<Catalog> {
  try {
    if ((await openRepository(restic)) === repositoryId) return await readCatalog(restic);
    const advice = 'mount the right disk, or choose this one with `flotilla backup schedule --repository`';
    throw new OperatingError(
      'REPOSITORY_REPLACED',
      `the repository at this location is not the one that was set up: ${advice}`,
    );
  } catch (error) {
    session.signal.throwIfAborted();
    const failure = { atMs: session.clock.wallMs(), reason: errorMessageOf(error) };
    await session.lock.writeHistory({
      ...history,
      unableServers: { ...history.unableServers, [session.server]: failure },
    });
    throw error;
  }
}

/**
 * The store comes first, so that it never waits for a tenant. The claims are listed even earlier, so that the store's
 * snapshot contains every claim that is copied.
 * @returns the part of the repository that was read back, unless the check failed
 */
async function runSteps(
  context: RunContext,
  settings: BackupSettings,
  { log, verifiedPart }: { readonly log: RunLog; readonly verifiedPart: DataPart | undefined },
): Promise<DataPart | undefined> {
  const attempt = <T>(title: string, step: Promise<T>): Promise<T | undefined> =>
    step.catch((error: unknown) => {
      log.fail(`${title}: ${errorMessageOf(error)}`);
      return undefined;
    });
  const claims = (await attempt('the claims', listClaims(context))) ?? [];
  await attempt(describeSubject({ kind: 'cluster' }), backUpStore(context, settings));
  await attempt(describeSubject({ kind: 'images' }), backUpImages(context));
  await attempt('the claims', backUpClaims(context, claims, { log, maxWaitMs: maxWaitMs(settings) }));
  const checked = await attempt('checking the repository', checkNextPart(context, verifiedPart));
  // In a damaged repository, an expired backup may be the only intact one.
  if (checked) await attempt('removing old backups', applyRetention(context, checked.catalog, settings));
  return checked?.part;
}

async function checkNextPart(
  { restic, clusterId, report }: RunContext,
  verifiedPart: DataPart | undefined,
): Promise<{ readonly part: DataPart; readonly catalog: Catalog }> {
  const catalog = await readCatalog(restic);
  const newest = new Map(catalog.backups.map(({ subject, sizeBytes }) => [seriesKey(subject), sizeBytes]));
  const totalBytes = [...newest.values()].reduce((sum, bytes) => sum + bytes, 0);
  const part = chooseDataPart(verifiedPart, totalBytes);
  report(`checking the repository, and reading back part ${part.index} of ${part.count}`);
  await checkRepository(restic, part);
  return { part, catalog: filterByCluster(catalog, clusterId) };
}

function backUpStore(context: RunContext, settings: BackupSettings): Promise<void> {
  const { interval, at, maxWait, keep, keepWeekly, keepMonthly } = settings;
  const schedule = { interval, at, maxWait, keep, keepWeekly, keepMonthly };
  const details = { takenAt: new Date(context.clock.wallMs()).toISOString(), schedule };
  return context.host.withClusterArchive(context, details, async (open) => {
    await confirmCopy(context, await copyToRepository(context, { kind: 'cluster' }, open));
  });
}

async function applyRetention(
  { restic, run, report }: RunContext,
  catalog: Catalog,
  settings: BackupSettings,
): Promise<void> {
  const { forget, spared } = planRetention(catalog, { ...settings, run });
  for (const backup of spared)
    report(
      `${describeSubject(backup.subject)} has lost most of its data since backup ${shortId(backup)}, which is therefore kept`,
    );
  if (forget.length > 0) report('removing old backups');
  await forgetSnapshots(restic, forget).catch((error: unknown) => {
    if (errorCodeOf(error) !== 'REPOSITORY_LOCKED') throw error;
    report(`old backups stay until the next run, because ${errorMessageOf(error)}`);
  });
}
