/** Makes the data of a new store's only member, from a snapshot, from what is left of a lost store, or from an etcd. */
import { randomUUID } from 'node:crypto';
import { cp } from 'node:fs/promises';
import { errorCodeOf, silentLogger as logger } from '@flotilla/base';
import { brainSettings, restoreMember, saveKeys, saveSurvivor } from '@flotilla/brain';
import { type EtcdClient, type KeyValue, prefixRange } from '@flotilla/etcd-client';
import { removeTree } from '@flotilla/linux';

/**
 * Clients may have seen any revision of the old store, and must not see one twice. Kubernetes' documentation advises this
 * much: it is more than a week of 1,500 writes a second.
 */
const revisionGap = 1_000_000_000;
const keysPerPage = 100;

interface NewStore {
  readonly directory: string;
  readonly name: string;
  readonly peerUrl: string;
  /** The revision of the etcd from which the snapshot's keys were copied, if they were. */
  readonly datastoreRevision?: number | undefined;
}

/** The store gets a new cluster ID, and all its old revisions count as compacted. Replaces `directory`. */
export async function createStore(
  snapshot: string,
  { directory, name, peerUrl, datastoreRevision = 0 }: NewStore,
): Promise<void> {
  await removeTree(directory);
  const settings = brainSettings({
    name,
    'data-dir': directory,
    'initial-advertise-peer-urls': [peerUrl],
    'initial-cluster': `${name}=${peerUrl}`,
    'initial-cluster-token': randomUUID(),
    // An https URL is valid only with TLS. Nothing listens here.
    'peer-auto-tls': true,
  });
  await restoreMember(settings, { file: snapshot, logger, bumpRevisionBy: datastoreRevision + revisionGap });
}

/** Writes a snapshot of all that a stopped member has, and leaves its directory untouched. */
export async function snapshotOfStopped(directory: string, file: string): Promise<void> {
  const copy = `${directory}.copy`;
  try {
    await removeTree(copy);
    await cp(directory, copy, { recursive: true });
    await saveSurvivor(brainSettings({ 'data-dir': copy }), { file, logger });
  } finally {
    await removeTree(copy);
  }
}

/**
 * Writes a snapshot of the cluster's objects in an existing etcd, all as of one revision. Keys with a lease, such as
 * Events, are left out: they would never expire.
 * @returns that revision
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
 * Revokes the leases of the candidates that a restored snapshot has brought back. Their processes ran in the old cluster, and the
 * leaders of a lone server would otherwise keep a server with another name waiting for 90 s.
 * @param snapshotRevision the snapshot's last revision. Candidates that have entered since then are left alone.
 */
export async function revokeRestoredCandidates(
  etcd: EtcdClient,
  snapshotRevision: number,
  signal: AbortSignal,
): Promise<void> {
  const { kvs } = await etcd.kv.range(prefixRange('/flotilla/elections/'), { signal });
  for (const { lease } of kvs.filter((kv) => kv.lease !== 0n && kv.createRevision <= snapshotRevision)) {
    await etcd.lease.revoke(lease, { signal }).catch((error: unknown) => {
      // The lease has expired, or a replica with the same name has revoked it.
      if (errorCodeOf(error) !== 'ETCD_LEASE_NOT_FOUND') throw error;
    });
  }
}
