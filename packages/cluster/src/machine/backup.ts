/** `flotilla backup` and `flotilla snapshot`, on a server. */
import { existsSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { OperatingError, messageOf } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/etcd-client';
import { removeTree } from '@flotilla/linux';
import type { Archive } from '../backup/archive.ts';
import { snapshotName, writeBackup } from '../backup/backup-file.ts';
import { snapshotOfDatastore } from '../backup/new-store.ts';
import { snapshotFile } from '../backup/snapshot-files.ts';
import { saveSnapshot } from '../backup/snapshots.ts';
import { openStoreClient } from '../components/admin.ts';
import { publish } from '../components/host/reports.ts';
import type { MachineRecord } from '../state/machine-record.ts';
import type { StateDirectory } from '../state/state-directory.ts';
import { openStore, withClients } from './clients.ts';
import { type MachineContext, requireRecord } from './context.ts';
import { readDatastore } from './datastore.ts';
import { privilegeProblems, refuse } from './preflight.ts';

function requireServer(state: StateDirectory): MachineRecord {
  // Without that directory, root would not help.
  if (existsSync(state.root)) refuse(privilegeProblems());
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

/** Runs `use` with a private directory for a backup's plain content, and removes it. */
export async function withScratch<T>(directory: string, use: (directory: string) => Promise<T>): Promise<T> {
  await removeTree(directory);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  try {
    return await use(directory);
  } finally {
    await removeTree(directory);
  }
}

async function withOwnMember<T>(context: MachineContext, use: (etcd: EtcdClient) => Promise<T>): Promise<T> {
  const record = requireMember(context.state);
  const store = openStore(context, { record, first: record.address });
  if (!store) throw new Error('a server without a datastore has a member');
  return await use(store.etcd).finally(() => store.etcd.close());
}

/** @returns the file */
export async function takeSnapshot(context: MachineContext): Promise<string> {
  const { state, clock, signal } = context;
  return await withOwnMember(context, async (etcd) => {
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
  refuse(existsSync(file) ? [`${file} exists: choose another name`] : []);
  refuse(existsSync(join(file, '..')) ? [] : [`the directory of ${file} does not exist`]);
  const archive: Archive = { file, passphrase: await passphrase() };
  const manifest = {
    takenAt: new Date(clock.wallMs()).toISOString(),
    settings: record.settings,
    tlsSans: record.tlsSans,
  };
  await withScratch(join(state.snapshots, `backup-${process.pid}`), async (directory) => {
    const [snapshot, datastore] = [join(directory, snapshotName), readDatastore(state)];
    const etcd = datastore && openStoreClient(datastore);
    const datastoreRevision = etcd && (await snapshotOfDatastore(etcd, snapshot, signal).finally(() => etcd.close()));
    const revision = datastoreRevision ?? (await withOwnMember(context, (own) => saveSnapshot(own, snapshot, signal)));
    report(`took a snapshot of revision ${revision}; encrypting it with the cluster's keys`);
    await writeBackup(archive, { state, manifest: { ...manifest, datastoreRevision }, directory });
  });
  await withClients(context, record, ({ api }) => publish(api, 'lastBackup', manifest.takenAt, signal)).catch(
    (error: unknown) => report(`the backup is complete, but \`flotilla status\` will not show it: ${messageOf(error)}`),
  );
}
