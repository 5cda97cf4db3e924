/** Links to the user's clusters that are not in the user's state directory: those of `--state-dir` and of older versions. */
import { existsSync, mkdirSync, readdirSync, realpathSync, symlinkSync, unlinkSync } from 'node:fs';
import { join } from 'node:path';
import { errorCodeOf } from '@flotilla/base';
import { type StateDirectory, stateDirectoryAt, stateHome } from '@flotilla/cluster';
import { kubeconfigContextName } from '../state/context-name.ts';
import { projectOfCluster } from '../state/project-records.ts';

const directory = (): string => join(stateHome(), 'clusters');
const links = (): readonly string[] =>
  existsSync(directory()) ? readdirSync(directory()).map((name) => join(directory(), name)) : [];
const leadsToCluster = (link: string): boolean => existsSync(stateDirectoryAt(link).pki);

export function linkedClusters(): readonly StateDirectory[] {
  return links()
    .filter(leadsToCluster)
    .map((link) => stateDirectoryAt(realpathSync(link)));
}

/** Also drops the clusters that are gone. One that was moved is listed again at its next start. */
export function addToList(state: StateDirectory): void {
  for (const link of links()) if (!leadsToCluster(link)) removeLink(link);
  if (projectOfCluster(state)) return;
  mkdirSync(directory(), { recursive: true, mode: 0o700 });
  const link = join(directory(), kubeconfigContextName(state));
  if (!existsSync(link)) symlinkSync(realpathSync(state.root), link);
}

export function removeFromList(state: StateDirectory): void {
  const link = join(directory(), kubeconfigContextName(state));
  if (existsSync(link)) removeLink(link);
}

function removeLink(link: string): void {
  try {
    unlinkSync(link);
  } catch (error) {
    // Another cluster that starts was quicker.
    if (errorCodeOf(error) !== 'ENOENT') throw error;
  }
}
