/**
 * Builds the errors that a command reports when it is unclear which clusters belong to a project. Each error lists the
 * commands that resolve the conflict.
 */
import { dirname } from 'node:path';
import { OperatingError, shellWord } from '@flotilla/base';
import { type StateDirectory, projectsDirectory } from '@flotilla/cluster';
import { type ProjectConflict, findProjectClusters, isConflict, pointerFile } from '@flotilla/local-cluster';
import { ownCommand, pathWord, stateFlag } from './hints.ts';
import { clusterName, projectPath } from './project.ts';

/**
 * Checks whether a command found no cluster because it is unclear which clusters belong to the project directory.
 * @throws OperatingError `PROJECT_CONFLICT` if the project has no clusters and it is unclear which ones belong to it
 */
export function refuseConflict(stateDir: string): void {
  const path = projectPath(stateDir);
  if (path === undefined) return;
  const { match, clusters, unconfirmed } = findProjectClusters(path);
  if (clusters.length > 0) return;
  if (unconfirmed.length > 0) throw unconfirmedError(unconfirmed, stateDir);
  if (isConflict(match)) throw conflictError(match, { path, stateDir });
}

export function conflictError(
  conflict: ProjectConflict,
  { path, stateDir }: { readonly path: string; readonly stateDir: string },
): OperatingError {
  if (conflict.type === 'unknown') {
    const problem =
      `${pathWord(pointerFile(path))} is damaged, or names clusters that are not in ${projectsDirectory()}. ` +
      'They may belong to another user, machine or XDG_STATE_HOME, or have been destroyed.';
    return offer(problem, { stateDir });
  }
  const other = conflict.project.path;
  return conflict.type === 'copied'
    ? offer(`this project points to the clusters of ${other}, which still exists. It may be a copy of that project.`, {
        stateDir,
        adoption: `takes those clusters and their volumes away from ${other}`,
      })
    : offer(`this directory had clusters when it was ${other}, but no longer points to them.`, {
        stateDir,
        adoption: 'keeps using those clusters and their volumes',
      });
}

export function unconfirmedError(states: readonly StateDirectory[], stateDir: string): OperatingError {
  return offer(states.map(describeUnconfirmed).join('\n'), { stateDir });
}

function describeUnconfirmed(state: StateDirectory): string {
  // With the final `/.`, the flag names the directory itself, and not its project.
  const flags = `--cluster ${shellWord(clusterName(state))} --state-dir ${pathWord(dirname(state.root))}/.`;
  return (
    `${pathWord(state.root)} looks like the state of a development build, which this version can't use. Nothing in it ` +
    `was changed. The files of its volumes are in ${pathWord(state.volumes)}. There is no record that you started it ` +
    `here, so \`down\` and \`destroy\` act on it only with \`${flags}\`.`
  );
}

function offer(problem: string, { stateDir, adoption }: { readonly stateDir: string; readonly adoption?: string }) {
  const up = `${ownCommand} up${stateFlag(stateDir)}`;
  const ways = [
    ...(adoption === undefined ? [] : [`${up} --adopt    # ${adoption}`]),
    `${up} --new      # starts an empty cluster, and deletes nothing`,
  ];
  return new OperatingError('PROJECT_CONFLICT', [`${problem} To continue, run:`, ...ways].join('\n    '));
}
