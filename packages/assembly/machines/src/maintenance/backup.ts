/** `flotilla backup` and `flotilla snapshot`, on a server. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError, assert, errorMessageOf } from '@flotilla/base';
import type { MachineRecord, StateDirectory } from '@flotilla/cluster';
import { openStoreClient } from '@flotilla/cluster/observe';
import { type Archive, writeArchive } from '../backup/archive.ts';
import { type ServerStore, snapshotCluster, withScratch } from '../backup/cluster-snapshot.ts';
import { runManualBackup } from '../backup/run/run.ts';
import { type BackupSession, withApiClient } from '../backup/run/session.ts';
import { snapshotFile } from '../backup/snapshot-files.ts';
import { saveSnapshot } from '../backup/snapshots.ts';
import { openStore, withClients } from '../clients/clients.ts';
import { type MachineContext, requireRecord } from '../context.ts';
import { readDatastore } from '../datastore.ts';
import { privilegeProblems, throwOnProblems } from '../set-up/preflight.ts';
import { publishStatusReport } from '../trust/objects.ts';

/** @throws OperatingError `NOT_A_MACHINE`, `NOT_A_SERVER`, `PREFLIGHT_FAILED` */
function requireServer(state: StateDirectory): MachineRecord {
  // Without that directory, root would not help.
  if (existsSync(state.root)) throwOnProblems(privilegeProblems());
  const record = requireRecord(state);
  if (record.role !== 'server')
    throw new OperatingError('NOT_A_SERVER', 'this machine is a worker: run this on a server');
  return record;
}

/** The record of a server that has a member of the store. @throws OperatingError `NOT_A_SERVER`, `EXTERNAL_DATASTORE` */
export function requireMember(state: StateDirectory): MachineRecord {
  const record = requireServer(state);
  if (!readDatastore(state)) return record;
  const advice = "its snapshots and its recovery are up to that etcd's own tools; `flotilla backup` works";
  throw new OperatingError('EXTERNAL_DATASTORE', `this cluster is stored in an existing etcd: ${advice}`);
}

/** @throws OperatingError `NOT_A_MACHINE`, `NOT_A_SERVER` */
async function withServerStore<T>(context: MachineContext, use: (store: ServerStore) => Promise<T>): Promise<T> {
  const [record, datastore] = [requireServer(context.state), readDatastore(context.state)];
  const etcd = datastore ? openStoreClient(datastore) : openStore(context, { record, first: record.address })?.etcd;
  assert(etcd !== undefined, 'a server without a datastore has a member');
  return await use({ etcd, isDatastore: datastore !== undefined }).finally(() => etcd.close());
}

/** Opens the session of a command that uses the backup repository. @throws OperatingError `NOT_A_MACHINE`, `NOT_A_SERVER` */
export async function withSession<T>(context: MachineContext, use: (session: BackupSession) => Promise<T>): Promise<T> {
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

/** `flotilla backup now`. @returns a sentence for each failure */
export function backUpNow(context: MachineContext): Promise<readonly string[]> {
  return withSession(context, runManualBackup);
}

/** @returns the file */
export async function takeSnapshot(context: MachineContext): Promise<string> {
  const { state, clock, signal } = context;
  requireMember(state);
  return await withServerStore(context, async ({ etcd }) => {
    const file = snapshotFile(state.snapshots, clock.wallMs());
    await saveSnapshot(etcd, file, signal);
    return file;
  });
}

/** @param passphrase is called once the checks have passed */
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
