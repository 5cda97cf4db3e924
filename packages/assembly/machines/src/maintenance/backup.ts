/** Implements `flotilla backup` and `flotilla snapshot`, which run on a server. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import {
  type Catalog,
  type ClaimRestore,
  type RepositoryAccess,
  type RunResult,
  type ScheduleChange,
  cancelRun,
  changeSettings,
  listOwnBackups,
  readCatalog,
  restoreClaimFiles,
  runManualBackup,
  withRestic,
  writeSettings,
} from '@flotilla/backup';
import type { BackupSettings } from '@flotilla/backup/schedule';
import { OperatingError, assert, errorMessageOf } from '@flotilla/base';
import { type MachineRecord, type StateDirectory, readRunning } from '@flotilla/cluster';
import { openStoreClient } from '@flotilla/cluster/observe';
import { type Archive, writeArchive } from '../snapshots/archive.ts';
import { type ServerStore, snapshotCluster, withScratch } from '../snapshots/cluster-snapshot.ts';
import { snapshotOfStopped } from '../snapshots/new-store.ts';
import { snapshotFile } from '../snapshots/snapshot-files.ts';
import { saveSnapshot } from '../snapshots/snapshots.ts';
import { openStore, withClients } from '../clients/clients.ts';
import { type MachineContext, requireRecord } from '../context.ts';
import { readDatastore } from '../datastore.ts';
import { privilegeProblems, throwOnProblems } from '../set-up/preflight.ts';
import { type ServerSession, withApiClient } from '../snapshots/backup-host.ts';
import { publishStatusReport } from '../trust/objects.ts';

/**
 * Returns the machine's record, after checking that the machine is a server and that the command runs as root.
 * @throws OperatingError `NOT_A_MACHINE`, `NOT_A_SERVER` or `PREFLIGHT_FAILED` if a check fails
 */
function requireServer(state: StateDirectory): MachineRecord {
  // Root privileges are only demanded if the state directory exists. Otherwise the advice to use sudo would be
  // misleading.
  if (existsSync(state.root)) throwOnProblems(privilegeProblems());
  const record = requireRecord(state);
  if (record.role !== 'server')
    throw new OperatingError('NOT_A_SERVER', 'this machine is a worker: run this on a server');
  return record;
}

/**
 * Returns the machine's record, after checking that the machine is a server that runs a store member.
 * @throws OperatingError `NOT_A_SERVER` on a worker, or `EXTERNAL_DATASTORE` if the cluster uses an external etcd
 */
export function requireMember(state: StateDirectory): MachineRecord {
  const record = requireServer(state);
  if (!readDatastore(state)) return record;
  const advice = "its snapshots and its recovery are up to that etcd's own tools; `flotilla backup` works";
  throw new OperatingError('EXTERNAL_DATASTORE', `this cluster is stored in an existing etcd: ${advice}`);
}

/**
 * Calls `use` with this server's connection to the store or to the external etcd, and closes the connection afterward.
 * @throws OperatingError `NOT_A_MACHINE` or `NOT_A_SERVER` if this machine is not a server
 */
async function withServerStore<T>(context: MachineContext, use: (store: ServerStore) => Promise<T>): Promise<T> {
  const [record, datastore] = [requireServer(context.state), readDatastore(context.state)];
  const etcd = datastore ? openStoreClient(datastore) : openStore(context, { record, first: record.address })?.etcd;
  assert(etcd !== undefined, 'a server without a datastore has a member');
  return await use({ etcd, isDatastore: datastore !== undefined }).finally(() => etcd.close());
}

/**
 * Calls `use` with a backup session (the store and API clients), for a command that uses the backup repository.
 * @throws OperatingError `NOT_A_MACHINE` or `NOT_A_SERVER` if this machine is not a server
 */
export async function withSession<T>(context: MachineContext, use: (session: ServerSession) => Promise<T>): Promise<T> {
  const { state } = context;
  if (existsSync(state.root)) throwOnProblems(privilegeProblems());
  if (!existsSync(state.machine)) {
    const text =
      'backups in a repository are for a cluster of `flotilla init`: run this as root on one of its servers, with its --state-dir if it has one. ' +
      'For a local cluster, `flotilla volume export` and `flotilla volume import` save and restore a claim, and `flotilla image save` an image';
    throw new OperatingError('NOT_A_MACHINE', text);
  }
  const server = requireServer(state).nodeName;
  return await withServerStore(context, (store) => withApiClient({ ...context, ...store, server }, use));
}

/** Takes a backup into the repository, for `flotilla backup now`. */
export function backUpNow(context: MachineContext, { expires = false } = {}): Promise<RunResult> {
  return withSession(context, (session) => runManualBackup(session, { expires }));
}

/** Runs `cancelRun` on this server, for `flotilla backup cancel`. */
export function cancelBackup(context: MachineContext): Promise<boolean> {
  return withSession(context, cancelRun);
}

/** Runs `changeSettings` on this server, for `flotilla backup schedule`. */
export function changeBackupSchedule(change: ScheduleChange, context: MachineContext): Promise<BackupSettings> {
  return withSession(context, (session) => changeSettings(session, change));
}

/**
 * Removes the backup schedule, the repository's location and its password from the cluster. Existing backups stay in
 * the repository, and a running one is cancelled.
 * @param confirm is called with this server's name before anything changes, and rejects to prevent the removal
 */
export function removeBackupSchedule(
  context: MachineContext,
  confirm: (server: string) => Promise<void>,
): Promise<void> {
  return withSession(context, async (session) => {
    await confirm(requireRecord(context.state).nodeName);
    await writeSettings(session, undefined, { clearsHistory: true });
    await cancelRun(session);
  });
}

/**
 * Returns the catalog of backups.
 * @param access a repository from which to list the backups of all clusters, which works on any machine. Default: only
 *   this cluster's backups are listed, from its configured repository.
 */
export async function listBackups(access: RepositoryAccess | undefined, context: MachineContext): Promise<Catalog> {
  if (access) return await withRestic(access, context, readCatalog);
  return await withSession(context, listOwnBackups);
}

/** Runs `restoreClaimFiles` on this server, for `flotilla volume restore`. */
export function restoreClaim(request: ClaimRestore, context: MachineContext): Promise<void> {
  return withSession(context, (session) => restoreClaimFiles(session, request));
}

/**
 * Saves a snapshot of the store in this server's snapshot directory. On a stopped server, the snapshot is made from
 * the member's files, and lacks whatever the other servers have written since.
 * @returns the path of the snapshot file
 */
export async function takeSnapshot(context: MachineContext): Promise<string> {
  const { state, clock, signal } = context;
  const { nodeName } = requireMember(state);
  const file = snapshotFile(state.snapshots, clock.wallMs(), { isSaved: true });
  if (readRunning(state.running)) await withServerStore(context, ({ etcd }) => saveSnapshot(etcd, file, signal));
  else await snapshotOfStopped(state.store(nodeName), file);
  return file;
}

/**
 * Writes an encrypted backup of the store and the cluster's keys to `file`.
 * @param passphrase returns the passphrase. It is called only after the preflight checks have passed.
 */
export async function takeBackup(
  file: string,
  passphrase: () => Promise<string>,
  context: MachineContext,
): Promise<void> {
  const { state, clock, signal, report } = context;
  const record = requireServer(state);
  throwOnProblems(existsSync(file) ? [`${file} exists: choose another name`] : []);
  throwOnProblems(existsSync(join(file, '..')) ? [] : [`the directory of ${file} does not exist`]);
  const archive: Archive = { file, passphrase: await passphrase() };
  const takenAt = new Date(clock.wallMs()).toISOString();
  await withScratch(join(state.snapshots, `backup-${process.pid}`), async (directory) =>
    writeArchive(
      archive,
      await withServerStore(context, (store) => snapshotCluster({ ...context, ...store }, directory, { takenAt })),
    ),
  );
  await withClients(context, record, ({ api }) => publishStatusReport(api, 'lastBackup', takenAt, signal)).catch(
    (error: unknown) =>
      report(`the backup is complete, but \`flotilla status\` will not show it: ${errorMessageOf(error)}`),
  );
}
