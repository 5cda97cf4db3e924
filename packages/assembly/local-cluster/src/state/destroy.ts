import { existsSync, realpathSync } from 'node:fs';
import type { Clock } from '@flotilla/base';
import { type StateDirectory, isCopy } from '@flotilla/cluster';
import { removeMemoryDirectoriesBelow, removeTree, unmountBelow } from '@flotilla/linux';
import { endKeptNamespaces } from '@flotilla/runtime';

/** Ends the kept pods of a local cluster that is down, and removes its state, with the files of subordinate ids. */
export async function destroyState(state: StateDirectory, clock: Clock): Promise<void> {
  if (existsSync(state.keptNamespaces) && !isCopy(state)) await endKeptNamespaces(state.keptNamespaces, clock);
  await removeMemoryDirectoriesBelow(state.root);
  // A kubelet that was killed has left its CSI volumes mounted, and their data is not the cluster's.
  await unmountBelow(state.node(''));
  // The directory may be a symlink to another disk.
  await removeTree(realpathSync(state.root));
  await removeTree(state.root);
}
