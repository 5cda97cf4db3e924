/**
 * The directory in which the command was typed, and the clusters that a `--state-dir` stands for. That is either a plain
 * directory with a cluster in each subdirectory, or `PROJECT/.flotilla`, which stands for the clusters of that project.
 */
import { existsSync, lstatSync, readdirSync, realpathSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type StateDirectory, isLocalCluster, projectMarker, stateDirectory } from '@flotilla/cluster';
import { findProjectClusters, hasState } from '@flotilla/local-cluster';

const firstDirectory = workingDirectory();

/** The working directory of the user's shell, which `up` leaves. It is `/` if that was removed. */
export const shellDirectory = firstDirectory ?? '/';
export const isShellDirectoryRemoved = firstDirectory === undefined;

/** The default of `--state-dir`: the project here, or else the user's nearest one above if it has a cluster, as git finds `.git`. */
export const nearestStateBase = findNearestProject();

function workingDirectory(): string | undefined {
  try {
    return process.cwd();
  } catch {
    // It has been removed, which is no obstacle to the commands of a host.
    return undefined;
  }
}

/** The search ends with the project, so that a `destroy --yes` in one that has no cluster does not hit that of `~`. */
function findNearestProject(): string {
  for (let directory = shellDirectory; ; directory = dirname(directory)) {
    const marker = join(directory, projectMarker);
    if (knowsClusters(directory)) return directory === shellDirectory ? projectMarker : marker;
    const isMarked = directory === shellDirectory ? existsSync(marker) : isOwnDirectory(marker);
    const isTop = isMarked || existsSync(join(directory, '.git')) || dirname(directory) === directory;
    if (isTop) return projectMarker;
  }
}

/** A record counts even without the marker, which `git clean` removes. Another user's marker, as in /tmp, does not count. */
function knowsClusters(directory: string): boolean {
  try {
    const { match, clusters, unconfirmed } = findProjectClusters(directory);
    if (match.type === 'unmarked' || (match.type === 'own' && hasState(match.project))) return true;
    const pointsToClusters = unconfirmed.length + clusters.length > 0 || !['new', 'own'].includes(match.type);
    return pointsToClusters && isOwnDirectory(join(directory, projectMarker));
  } catch {
    // Every command gets here, even `--help`. One that needs a cluster reads the records again, and reports the error.
    return true;
  }
}

function isOwnDirectory(path: string): boolean {
  return existsSync(path) && lstatSync(path).uid === process.getuid?.();
}

/** The project that a `--state-dir` stands for, without symlinks. Undefined for a plain directory. */
export function projectPath(stateDir: string): string | undefined {
  if (basename(stateDir) !== projectMarker) return undefined;
  const path = dirname(resolve(shellDirectory, stateDir));
  return existsSync(path) ? realpathSync(path) : path;
}

/** Names a `--state-dir` in a message. */
export function describePlace(stateDir: string): string {
  const project = projectPath(stateDir);
  return project === undefined ? stateDir : `the project ${project}`;
}

/** All directories that may be a cluster's state, or a machine's. @throws OperatingError `STATE_UNUSABLE`, `STATE_BROKEN` */
export function statesIn(stateDir: string): readonly StateDirectory[] {
  const project = projectPath(stateDir);
  if (project !== undefined) return findProjectClusters(project).clusters;
  try {
    return (existsSync(stateDir) ? readdirSync(stateDir) : []).map((name) => stateDirectory(name, stateDir));
  } catch (error) {
    throw new OperatingError('STATE_UNUSABLE', `${stateDir} can't be read: ${errorMessageOf(error)}`, { cause: error });
  }
}

/** The local clusters that have state, up or down. */
export function localClusters(stateDir: string): readonly StateDirectory[] {
  return statesIn(stateDir).filter(isLocalCluster);
}

export function clusterName({ root }: StateDirectory): string {
  return basename(root);
}

export function findState(stateDir: string, name: string): StateDirectory | undefined {
  return statesIn(stateDir).find((state) => clusterName(state) === name);
}
