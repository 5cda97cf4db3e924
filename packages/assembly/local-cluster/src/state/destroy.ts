/** Deletes the state directory of a local cluster, for `flotilla destroy`. */
import { existsSync, realpathSync } from 'node:fs';
import type { Clock } from '@flotilla/base';
import { type StateDirectory, isCopy } from '@flotilla/cluster';
import { removeMemoryDirectoriesBelow, removeTree, unmountBelow } from '@flotilla/linux';
import { endKeptNamespaces } from '@flotilla/runtime';

/**
 * Kills any pods that a stopped local cluster has left running, and deletes its state directory, including files owned
 * by subordinate IDs.
 */
export async function destroyState(state: StateDirectory, clock: Clock): Promise<void> {
  if (existsSync(state.keptNamespaces) && !isCopy(state)) await endKeptNamespaces(state.keptNamespaces, clock);
  await removeMemoryDirectoriesBelow(state.root);
  // Unmount first: a killed kubelet leaves its CSI volumes mounted, and their data must not be deleted with the
  // cluster.
  await unmountBelow(state.node(''));
  // Remove both the resolved path and the path itself, because the state directory may be a symlink to another disk.
  await removeTree(realpathSync(state.root));
  await removeTree(state.root);
}
