/**
 * Creates the data directory for the single member of a new store. The data comes from a snapshot, from a surviving
 * member of a lost store, or from an external etcd.
 */
import { randomUUID } from 'node:crypto';
import { cp } from 'node:fs/promises';
import { silentLogger as logger } from '@flotilla/base';
import { storeSettings, restoreMember, saveKeys, saveSurvivor } from '@flotilla/store-server';
import { type EtcdClient, type KeyValue, prefixRange } from '@flotilla/store-client';
import { removeTree } from '@flotilla/linux';
import { candidateKeys, revokeCandidacy } from '../failover/candidates.ts';

/**
 * The amount by which the revision is increased in a restored store. Clients may have seen any revision of the old
 * store, so no revision may be reused. The Kubernetes documentation recommends this value, which covers more than a
 * week of 1,500 writes per second.
 */
const revisionGap = 1_000_000_000;
const keysPerPage = 100;

interface NewStore {
  readonly directory: string;
  readonly name: string;
  readonly peerUrl: string;
  /** If the snapshot's keys were copied from an external etcd, the revision of that etcd at the time of the copy. */
  readonly datastoreRevision?: number | undefined;
}

/**
 * Restores a snapshot as a new single-member store, replacing `directory`. The store gets a new cluster ID, and all
 * earlier revisions are marked as compacted.
 */
export async function createStore(
  snapshot: string,
  { directory, name, peerUrl, datastoreRevision = 0 }: NewStore,
): Promise<void> {
  await removeTree(directory);
  const settings = storeSettings({
    name,
    'data-dir': directory,
    'initial-advertise-peer-urls': [peerUrl],
    'initial-cluster': `${name}=${peerUrl}`,
    'initial-cluster-token': randomUUID(),
    // A store member's settings accept an https peer URL only if TLS is enabled. No listener is actually started here.
    'peer-auto-tls': true,
  });
  await restoreMember(settings, { file: snapshot, logger, bumpRevisionBy: datastoreRevision + revisionGap });
}

/** Writes a snapshot of all data of a stopped store member, without modifying the member's data directory. */
export async function snapshotOfStopped(directory: string, file: string): Promise<void> {
  const copy = `${directory}.copy`;
  try {
    await removeTree(copy);
    await cp(directory, copy, { recursive: true });
    await saveSurvivor(storeSettings({ 'data-dir': copy }), { file, logger });
  } finally {
    await removeTree(copy);
  }
}

/**
 * Writes a snapshot of the cluster's objects in an external etcd, all read at the same revision. Keys with a lease,
 * such as Events, are skipped, because they would never expire after a restore.
 * @returns the revision at which the objects were read
 */
export async function snapshotOfDatastore(etcd: EtcdClient, file: string, signal: AbortSignal): Promise<number> {
  const objects = prefixRange('/registry/');
  const { revision } = (await etcd.kv.range({ ...objects, countOnly: true }, { signal })).header;
  async function* pages(): AsyncGenerator<readonly KeyValue[]> {
    for (let { key } = objects; ;) {
      const { kvs, more } = await etcd.kv.range({ ...objects, key, revision, limit: keysPerPage }, { signal });
      yield kvs.filter(({ lease }) => lease === 0n);
      const last = kvs.at(-1);
      if (!more || !last) return;
      key = Buffer.concat([last.key, Buffer.of(0)]);
    }
  }
  const directory = `${file}.state`;
  try {
    await saveKeys(pages(), { file, directory });
    return revision;
  } finally {
    await removeTree(directory);
  }
}

/**
 * Revokes the leases of the leader election candidates that were restored from a snapshot. Those candidates ran in the
 * old cluster. If that cluster had a single server, its leases last 90 s, and a restored server with a different name
 * could not become the leader until they expired.
 * @param snapshotRevision the snapshot's last revision. Candidates that registered after it are not affected.
 */
export async function revokeRestoredCandidates(
  etcd: EtcdClient,
  snapshotRevision: number,
  signal: AbortSignal,
): Promise<void> {
  const { kvs } = await etcd.kv.range(candidateKeys, { signal });
  for (const { lease } of kvs.filter((kv) => kv.lease !== 0n && kv.createRevision <= snapshotRevision)) {
    // The lease may have expired, or a new election candidate with the same name may have revoked it.
    await revokeCandidacy(etcd, lease, signal);
  }
}
