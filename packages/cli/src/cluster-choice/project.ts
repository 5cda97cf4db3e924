/**
 * Determines the directory in which the user ran the command, and the clusters that a `--state-dir` refers to. A
 * `--state-dir` is either a plain directory with one cluster in each subdirectory, or `PROJECT/.flotilla`, which refers
 * to the clusters of that project.
 */
import { existsSync, lstatSync, readdirSync, realpathSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { type StateDirectory, isLocalCluster, projectMarker, stateDirectory } from '@flotilla/cluster';
import { findProjectClusters, hasState, sharedClusterBase, sharedClusterName } from '@flotilla/local-cluster';

const firstDirectory = workingDirectory();

/**
 * The working directory in which the command was started. It is saved because `flotilla up` changes directory. It is
 * `/` if the directory has been removed.
 */
export const shellDirectory = firstDirectory ?? '/';
export const isShellDirectoryRemoved = firstDirectory === undefined;

/**
 * The default value of `--state-dir`. It refers to the project in the working directory, or else to the user's nearest
 * project in a parent directory if that project has a cluster, similar to how git finds `.git`. A given flag never
 * has exactly this value, because `withState` respells it.
 */
export const nearestStateBase = findStateBase(shellDirectory) ?? projectMarker;

function workingDirectory(): string | undefined {
  try {
    return process.cwd();
  } catch {
    // The working directory has been removed. This is not an error, because the commands for servers and workers do not
    // need it.
    return undefined;
  }
}

/**
 * Searches upward from a directory for a project with clusters, and returns the path of its `.flotilla`
 * marker. The search stops at the current project's root, so that `destroy --yes` in a project without a cluster does
 * not destroy the cluster of the home directory.
 */
export function findStateBase(start: string): string | undefined {
  for (let directory = start; ; directory = dirname(directory)) {
    const marker = join(directory, projectMarker);
    if (knowsClusters(directory)) return directory === shellDirectory ? projectMarker : marker;
    const isMarked = directory === start ? existsSync(marker) : isOwnDirectory(marker);
    const isTop = isMarked || existsSync(join(directory, '.git')) || dirname(directory) === directory;
    if (isTop) return undefined;
  }
}

/**
 * Returns true if the directory is a project that has clusters. The project's record in the user's state directory is
 * enough, even if `git clean` has removed the `.flotilla` marker. A marker that another user owns, for example in /tmp,
 * is ignored.
 */
function knowsClusters(directory: string): boolean {
  try {
    const { match, clusters, unconfirmed } = findProjectClusters(directory);
    if (match.type === 'unmarked' || (match.type === 'own' && hasState(match.project))) return true;
    const pointsToClusters = unconfirmed.length + clusters.length > 0 || !['new', 'own'].includes(match.type);
    return pointsToClusters && isOwnDirectory(join(directory, projectMarker));
  } catch {
    // Do not throw, because every command runs this code, even `--help`. A command that needs a cluster reads the
    // project records again and reports the error then.
    return true;
  }
}

function isOwnDirectory(path: string): boolean {
  return existsSync(path) && lstatSync(path).uid === process.getuid?.();
}

/**
 * Returns the real path of the project that a `--state-dir` of the form `PROJECT/.flotilla` refers to. Returns
 * undefined for any other directory.
 */
export function projectPath(stateDir: string): string | undefined {
  if (basename(stateDir) !== projectMarker) return undefined;
  const path = dirname(resolve(shellDirectory, stateDir));
  return existsSync(path) ? realpathSync(path) : path;
}

/** Returns the wording for a `--state-dir` in a message: "the project PATH", or the directory itself. */
export function describePlace(stateDir: string): string {
  const project = projectPath(stateDir);
  return project === undefined ? stateDir : `the project ${project}`;
}

/**
 * Returns all directories under a `--state-dir` that may hold the state of a cluster or a machine.
 * @throws OperatingError `STATE_UNUSABLE` or `STATE_BROKEN` if the state cannot be read
 */
export function statesIn(stateDir: string): readonly StateDirectory[] {
  const project = projectPath(stateDir);
  if (project !== undefined) return findProjectClusters(project).clusters;
  try {
    return (existsSync(stateDir) ? readdirSync(stateDir) : []).map((name) => stateDirectory(name, stateDir));
  } catch (error) {
    throw new OperatingError('STATE_UNUSABLE', `${stateDir} can't be read: ${errorMessageOf(error)}`, { cause: error });
  }
}

/** Returns the state directories of all local clusters, whether running or stopped. */
export function localClusters(stateDir: string): readonly StateDirectory[] {
  return statesIn(stateDir).filter(isLocalCluster);
}

export function clusterName({ root }: StateDirectory): string {
  return basename(root);
}

export function namesSharedCluster(choice: {
  readonly stateDir: string;
  readonly cluster?: string | undefined;
}): boolean {
  return choice.cluster === sharedClusterName && choice.stateDir === sharedClusterBase();
}

export function findState(stateDir: string, name: string): StateDirectory | undefined {
  return statesIn(stateDir).find((state) => clusterName(state) === name);
}
