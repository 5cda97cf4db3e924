/** Makes the data of a new store's only member, from a snapshot or from what is left of a lost store. */
import { randomUUID } from 'node:crypto';
import { cp } from 'node:fs/promises';
import { silentLogger as logger } from '@flotilla/base';
import { brainSettings, restoreMember, saveSurvivor } from '@flotilla/brain';
import { removeTree } from '@flotilla/linux';

/**
 * Clients may have seen any revision of the old store, and must not see one twice. Kubernetes' documentation advises this
 * much: it is more than a week of 1,500 writes a second.
 */
const bumpRevisionBy = 1_000_000_000;

/** The store gets a new cluster ID, and all its old revisions count as compacted. Replaces `directory`. */
export async function createStore(
  snapshot: string,
  { directory, name, peerUrl }: { readonly directory: string; readonly name: string; readonly peerUrl: string },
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
  await restoreMember(settings, { file: snapshot, logger, bumpRevisionBy });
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
