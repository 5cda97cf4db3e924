/**
 * Performs a backup run. While holding the backup lock, it backs up the claims, the shared images and the store, and
 * then removes expired backups. If one step fails, the failure is recorded and the remaining steps still run.
 */
import { X509Certificate, createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError, errorCodeOf, errorMessageOf, sleep } from '@flotilla/base';
import { type Catalog, describeSubject, filterByCluster, shortId } from '../repository/catalog.ts';
import { forgetSnapshots, openRepository, readCatalog } from '../repository/repository.ts';
import { type Restic, withRestic } from '../repository/restic.ts';
import { planRetention } from '../repository/retention.ts';
import { type BackupLock, lockLost, tryLock } from '../schedule/lock.ts';
import {
  type BackupHistory,
  type BackupRecords,
  type BackupSettings,
  type KeyDirectory,
  readRecords,
} from '../schedule/records.ts';
import { backUpClaims } from './claims.ts';
import { type RunContext, confirmCopy, copyToRepository } from './copy.ts';
import { backUpImages } from './images.ts';
import { runOwedHooks } from './pod-hooks.ts';
import { type BackupSession, publishReport, requireSettings } from './session.ts';

type LockedSession = BackupSession & { readonly lock: BackupLock };

const lockPollMs = 1_000;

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
 * @returns a message for each failure
 * @throws OperatingError `NO_REPOSITORY`, `BACKUPS_PAUSED`, `BACKUP_LOCK_LOST`, and the errors of `openRepository`
 */
export async function runManualBackup(session: BackupSession): Promise<readonly string[]> {
  const { etcd, server, clock, signal, report } = session;
  const records = await readRecords(etcd, session);
  const { isPaused, interval } = requireSettings(records);
  if (isPaused) {
    const advice = `once the old cluster is off, run \`flotilla backup schedule --interval ${interval}\``;
    throw new OperatingError('BACKUPS_PAUSED', `backups are paused since the restore: ${advice}`);
  }
  if (records.lockHolder !== undefined) report(`waiting for the backup on ${records.lockHolder} to end`);
  let lock: BackupLock | undefined;
  while (!(lock = await tryLock(etcd, server, signal))) await sleep(clock, lockPollMs, signal);
  return await whileLocked(session, lock, runBackup);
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
  await whileLocked(session, lock, async (locked, records) => (isDue(records) ? await runBackup(locked, records) : []));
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
  const locked = { ...session, lock, signal: AbortSignal.any([session.signal, lock.lost]) };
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
        failures: [...(isCutOff ? [] : failures), ...added],
      } as const;
      if (added.length > 0) await lock.write('history', { ...history, lastRun });
    }
    return await work(locked, await readRecords(session.etcd, locked));
  } catch (error) {
    throw lock.lost.aborted ? lockLost() : error;
  } finally {
    await publishReport(session);
    await lock
      .release()
      .catch((error: unknown) =>
        session.report(`the backup lock could not be released, and will expire by itself: ${errorMessageOf(error)}`),
      );
  }
}

async function runBackup(session: LockedSession, records: BackupRecords): Promise<readonly string[]> {
  const { lock, server, clock, state } = session;
  const [settings, { history }] = [requireSettings(records), records];
  return await withRestic(settings.access, session, async (restic) => {
    const clusterId = readClusterId(state);
    const catalog = filterByCluster(await openOwnRepository(restic, settings, { session, history }), clusterId);
    const run = [...catalog.backups, ...catalog.leftovers].reduce((last, one) => Math.max(last, one.run), 0) + 1;
    const started = { server, startedMs: clock.wallMs() };
    const { lastSuccessMs } = history;
    // The previous run's failures are carried over, so that `flotilla status` shows them until the new run has
    // finished.
    await lock.write('history', {
      lastSuccessMs,
      lastRun: { ...started, state: 'running', failures: history.lastRun?.failures ?? [] },
    });
    await publishReport(session);
    const failures = await storeEverything({ ...session, restic, clusterId, run }, settings);
    await lock.write('history', {
      lastSuccessMs: failures.length === 0 ? started.startedMs : lastSuccessMs,
      lastRun: { ...started, state: 'finished', failures },
    });
    return failures;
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
    await session.lock.write('history', {
      ...history,
      unableServers: { ...history.unableServers, [session.server]: failure },
    });
    throw error;
  }
}

/**
 * Backs up the claims, the images and the store, and removes expired backups. The store is backed up after the claims'
 * files, so that its snapshot contains the PersistentVolumeClaim object for every volume that was backed up.
 * @returns a message for each failure
 */
async function storeEverything(context: RunContext, settings: BackupSettings): Promise<readonly string[]> {
  const failures: string[] = [];
  const fail = (text: string): void => {
    context.signal.throwIfAborted();
    context.report(`failed: ${text}`);
    failures.push(text);
  };
  const steps = [
    ['the claims', () => backUpClaims(context, fail)],
    [describeSubject({ kind: 'images' }), () => backUpImages(context)],
    [describeSubject({ kind: 'cluster' }), () => backUpStore(context, settings)],
    ['removing old backups', () => applyRetention(context, settings)],
  ] as const;
  for (const [title, step] of steps) await step().catch((error: unknown) => fail(`${title}: ${errorMessageOf(error)}`));
  return failures;
}

function backUpStore(context: RunContext, { interval, keep }: BackupSettings): Promise<void> {
  const details = { takenAt: new Date(context.clock.wallMs()).toISOString(), schedule: { interval, keep } };
  return context.host.withClusterArchive(context, details, async (open) => {
    await confirmCopy(context, await copyToRepository(context, { kind: 'cluster' }, open));
  });
}

async function applyRetention({ restic, clusterId, run, report }: RunContext, { keep }: BackupSettings): Promise<void> {
  const { forget, spared } = planRetention(filterByCluster(await readCatalog(restic), clusterId), { keep, run });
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
