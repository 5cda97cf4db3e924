/** The directory in which the command was typed, and the clusters of its project. */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { OperatingError, messageOf } from '@flotilla/base';
import { defaultStateBase, stateDirectory } from '@flotilla/cluster';

/** The working directory of the user's shell. `up` leaves it for the project's. */
export const shellDirectory = workingDirectory();

/** The default of `--state-dir`: `.flotilla` here, or else the user's nearest one above if it has a cluster, as git finds `.git`. */
export const nearestStateBase = existsSync(defaultStateBase) ? defaultStateBase : stateBaseAbove(shellDirectory);

function workingDirectory(): string {
  try {
    return process.cwd();
  } catch {
    // It has been removed, which is no obstacle to the commands of a host.
    return '/';
  }
}

/** The search ends with the project, so that a `destroy --yes` in one that has no cluster does not hit that of `~`. */
function stateBaseAbove(directory: string): string {
  const parent = dirname(directory);
  if (parent === directory || existsSync(join(directory, '.git'))) return defaultStateBase;
  const base = join(parent, defaultStateBase);
  const found = existsSync(base) ? statSync(base) : undefined;
  const isOwn = found?.isDirectory() === true && found.uid === process.getuid?.();
  if (!isOwn) return stateBaseAbove(parent);
  return localClusters(base).length > 0 ? base : defaultStateBase;
}

/** The names of the local clusters that have state in this directory, up or down. */
export function localClusters(stateDir: string): readonly string[] {
  return entriesOf(stateDir).filter((name) => {
    const { storePki, logs, machine } = stateDirectory(name, stateDir);
    return existsSync(storePki) && existsSync(logs) && !existsSync(machine);
  });
}

/** @throws OperatingError `STATE_UNUSABLE` */
export function entriesOf(stateDir: string): readonly string[] {
  try {
    return existsSync(stateDir) ? readdirSync(stateDir) : [];
  } catch (error) {
    throw new OperatingError('STATE_UNUSABLE', `${stateDir} can't be read: ${messageOf(error)}`, { cause: error });
  }
}
