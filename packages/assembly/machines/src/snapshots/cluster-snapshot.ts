/**
 * Collects a snapshot of the store and the cluster's keys on a server, to be written to a backup file or a restic
 * repository.
 */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { assert } from '@flotilla/base';
import { type StateDirectory, readMachineRecord } from '@flotilla/cluster';
import type { EtcdClient } from '@flotilla/store-client';
import { removeTree } from '@flotilla/linux';
import type { Members } from './archive.ts';
import { type BackupManifest, gatherMembers, snapshotName } from './backup-file.ts';
import { snapshotOfDatastore } from './new-store.ts';
import { saveSnapshot } from './snapshots.ts';

/** A server's connection to the store. */
export interface ServerStore {
  /**
   * The store client. Its first endpoint is this server's own store member, unless the cluster uses an external etcd.
   */
  readonly etcd: EtcdClient;
  /** True if the cluster uses an external etcd instead of the built-in store. */
  readonly isDatastore: boolean;
}

interface SnapshotContext extends ServerStore {
  readonly state: StateDirectory;
  readonly signal: AbortSignal;
  readonly report: (text: string) => void;
}

/**
 * Calls `use` with a private temporary directory for a backup's unencrypted content, and removes the directory
 * afterward.
 */
export async function withScratch<T>(directory: string, use: (directory: string) => Promise<T>): Promise<T> {
  await removeTree(directory);
  mkdirSync(directory, { recursive: true, mode: 0o700 });
  try {
    return await use(directory);
  } finally {
    await removeTree(directory);
  }
}

/**
 * Saves a snapshot of the store in the private `directory`.
 * @returns the files of the backup: the snapshot, the manifest and the cluster's keys
 */
export async function snapshotCluster(
  { etcd, isDatastore, state, signal, report }: SnapshotContext,
  directory: string,
  details: Pick<BackupManifest, 'takenAt' | 'schedule'>,
): Promise<Members> {
  const record = readMachineRecord(state);
  assert(record !== undefined, 'a server has a record');
  const revision = await (isDatastore ? snapshotOfDatastore : saveSnapshot)(
    etcd,
    join(directory, snapshotName),
    signal,
  );
  report(`took a snapshot of revision ${revision}; encrypting it with the cluster's keys`);
  const { settings, tlsSans } = record;
  const datastoreRevision = isDatastore ? revision : undefined;
  return gatherMembers(state, { ...details, settings, tlsSans, datastoreRevision }, directory);
}
