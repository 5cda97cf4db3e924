/**
 * Maintains a list of symlinks to the user's clusters that are stored outside the default state directory. These are
 * the clusters created with `--state-dir`.
 */
import { existsSync, mkdirSync, readdirSync, realpathSync, symlinkSync, unlinkSync } from 'node:fs';
import { join } from 'node:path';
import { tolerate } from '@flotilla/base';
import { type StateDirectory, stateDirectoryAt, stateHome } from '@flotilla/cluster';
import { kubeconfigContextName } from '../state/context-name.ts';
import { projectOfCluster } from '../state/project-records.ts';
import { isSharedCluster } from '../state/shared-cluster.ts';

const directory = (): string => join(stateHome(), 'clusters');
const links = (): readonly string[] =>
  existsSync(directory()) ? readdirSync(directory()).map((name) => join(directory(), name)) : [];
const leadsToCluster = (link: string): boolean => existsSync(stateDirectoryAt(link).pki);

export function linkedClusters(): readonly StateDirectory[] {
  return links()
    .filter(leadsToCluster)
    .map((link) => stateDirectoryAt(realpathSync(link)));
}

/**
 * Adds a cluster to the user's list of clusters, which is a directory of symlinks. Also removes the symlinks of
 * clusters that no longer exist. A cluster that was moved is listed again at its next start.
 */
export function addToList(state: StateDirectory): void {
  for (const link of links()) if (!leadsToCluster(link)) removeLink(link);
  if (projectOfCluster(state) || isSharedCluster(state)) return;
  mkdirSync(directory(), { recursive: true, mode: 0o700 });
  const link = join(directory(), kubeconfigContextName(state));
  if (!existsSync(link)) symlinkSync(realpathSync(state.root), link);
}

export function removeFromList(state: StateDirectory): void {
  const link = join(directory(), kubeconfigContextName(state));
  if (existsSync(link)) removeLink(link);
}

function removeLink(link: string): void {
  // ENOENT means that another cluster, starting concurrently, has already removed the link.
  tolerate(['ENOENT'], () => unlinkSync(link));
}
