/**
 * Runs before `flotilla up` starts a cluster. It determines which clusters belong to the project, and moves the state
 * of clusters that older versions created out of the project's directory.
 */
import { existsSync } from 'node:fs';
import { basename } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import type { StateDirectory } from '@flotilla/cluster';
import {
  type Project,
  type ProjectClusters,
  claimProject,
  findProjectClusters,
  hasUnfinishedMigration,
  isConflict,
  refreshRegistrations,
  writePointer,
} from '@flotilla/local-cluster';
import type { ProgramContext } from '../terminal/context.ts';
import { ownCommand, pathWord, stateFlag } from '../cluster-choice/hints.ts';
import { conflictError, unconfirmedError } from '../cluster-choice/project-conflicts.ts';
import { clusterName, projectPath } from '../cluster-choice/project.ts';
import { serviceSpec } from './service.ts';

export interface SettleFlags {
  readonly stateDir: string;
  /** `--adopt`: resolves a conflict over the project's clusters by taking over the existing clusters. */
  readonly adopt?: boolean;
  /** `--new`: resolves a conflict over the project's clusters by starting an empty cluster. */
  readonly new?: boolean;
}

/**
 * Registers the project, resolves any conflict over its clusters, and migrates old clusters out of its directory.
 * Returns the directory in which a new cluster's state is created.
 * @throws OperatingError `PROJECT_CONFLICT` if it is unclear which clusters belong to the project
 * @throws OperatingError `INVALID_OPTIONS` if `--adopt` or `--new` is given without a conflict
 * @throws OperatingError `STATE_UNUSABLE` if the project does not exist
 * @throws OperatingError `MIGRATION_FAILED` if an old cluster cannot be moved
 */
export async function settleProject(flags: SettleFlags, context: ProgramContext): Promise<string> {
  const { stateDir } = flags;
  const say = (line: string): void => context.screen.write(`${line}\n`);
  const path = projectPath(stateDir);
  if (path === undefined) {
    if (flags.adopt === true || flags.new === true) throw noConflict();
    return stateDir;
  }
  if (!existsSync(path)) throw new OperatingError('STATE_UNUSABLE', `there is no project ${path}: create it first`);
  const found = findProjectClusters(path);
  const known = chooseRecord(found, { ...flags, path });
  const project = await claimProject(path, known);
  if (known && known.path !== path) {
    say(`This project has adopted the clusters of its former path ${known.path}.`);
    if (basename(known.path) !== basename(path))
      say(
        'A Compose project is named after its directory. To keep its volumes, put the old name into compose.yaml as `name`.',
      );
  } else if (known && known.fingerprint !== project.fingerprint && found.clusters.length > 0)
    say('This directory has replaced an earlier one at the same path, and keeps using the clusters of that path.');
  try {
    writePointer(path, project.id);
  } catch (error) {
    say(`Warning: if you rename this project, it will not find its clusters by itself: ${errorMessageOf(error)}`);
  }
  const oldStates = [...found.legacy, ...(flags.adopt === true ? adoptable(found) : [])];
  if (oldStates.length > 0 || hasUnfinishedMigration(project)) await moveOut(project, oldStates, { ...context, flags });
  for (const { root } of found.unconfirmed.filter((state) => !oldStates.includes(state)))
    say(`Warning: ${pathWord(root)} is not used, because there is no record of it. If you do not need it, remove it.`);
  return project.base;
}

/**
 * Returns the directory that an earlier call of `settleProject` returned for this `--state-dir`, without changing
 * anything.
 * @throws OperatingError `PROJECT_CONFLICT` if the project has changed since then
 */
export function settledBase(stateDir: string): string {
  const path = projectPath(stateDir);
  if (path === undefined) return stateDir;
  const { match } = findProjectClusters(path);
  if (match.type === 'own') return match.project.base;
  throw new OperatingError('PROJECT_CONFLICT', `the project ${path} has changed during the start: try again`);
}

/**
 * Returns the unconfirmed state directories that `--adopt` could take over. An unconfirmed directory is one in the
 * project's `.flotilla` that looks like a cluster, but could be forged. It can be adopted unless the project already
 * has a cluster of that name.
 */
function adoptable({ clusters, unconfirmed }: ProjectClusters): readonly StateDirectory[] {
  return unconfirmed.filter((state) => !clusters.map(clusterName).includes(clusterName(state)));
}

/**
 * Chooses the existing project record to use, according to `--adopt` and `--new`. Returns undefined if the project
 * needs a new record.
 */
function chooseRecord(found: ProjectClusters, flags: SettleFlags & { readonly path: string }): Project | undefined {
  const { match } = found;
  const strangers = adoptable(found);
  const own = match.type === 'own' ? match.project : undefined;
  const other = 'project' in match && !own ? match.project : undefined;
  if (flags.new === true) {
    if (!other && !isConflict(match) && strangers.length === 0) throw noConflict();
    return own;
  }
  if (flags.adopt === true) {
    if (other || strangers.length > 0) return own ?? other;
    throw isConflict(match) ? conflictError(match, flags) : noConflict();
  }
  if (isConflict(match)) throw conflictError(match, flags);
  return own ?? other;
}

/**
 * Prevents `up` from creating an empty cluster while the project contains an unconfirmed state directory. That is a
 * directory in `.flotilla` that may be the user's old cluster, but could also be forged.
 * @throws OperatingError `PROJECT_CONFLICT` if there is such a directory and `--new` is not given
 */
export function refuseToStartEmpty(state: StateDirectory, flags: SettleFlags): void {
  const path = projectPath(flags.stateDir);
  if (path === undefined || flags.new === true || existsSync(state.root)) return;
  const strangers = adoptable(findProjectClusters(path));
  if (strangers.length > 0) throw unconfirmedError(strangers, flags.stateDir);
}

function noConflict(): OperatingError {
  const text =
    '--adopt and --new resolve a conflict about the clusters of a project, and there is none: leave them out';
  return new OperatingError('INVALID_OPTIONS', text);
}

const stepTexts = new Map([
  ['copy', 'Copying cluster NAME to another file system…'],
  ['verify', 'Comparing the copy of cluster NAME with the original…'],
  ['remove', 'Removing the original of cluster NAME…'],
]);

async function moveOut(
  project: Project,
  states: readonly StateDirectory[],
  { flags, screen, env, signal }: ProgramContext & { readonly flags: SettleFlags },
): Promise<void> {
  const say = (line: string): void => screen.write(`${line}\n`);
  const { migrateClusters, migrationObstacle } = await import('@flotilla/local-cluster/migration');
  const movable = states.filter((state) => {
    const obstacle = migrationObstacle(state);
    if (obstacle === undefined) return true;
    const problem = `${pathWord(state.root)} can't be moved out of the project: ${obstacle}`;
    if (flags.adopt === true) throw new OperatingError('MIGRATION_FAILED', problem);
    say(`Warning: ${problem}. Until then, the project has the cluster's keys.`);
    return false;
  });
  const onStep = (name: string, step: string): void => {
    const text = stepTexts.get(step);
    if (text !== undefined) say(text.replace('NAME', name));
  };
  for (const state of await migrateClusters(project, movable, { signal, onStep })) {
    const name = clusterName(state);
    say(`Cluster ${name} has moved out of the project, to ${pathWord(state.root)}.`);
    say(
      `\`${ownCommand} kubeconfig --path${stateFlag(flags.stateDir)} --name ${name}\` prints its kubeconfig's new path.`,
    );
    // Update the moved cluster's service and merged kubeconfigs now. It may not be the cluster that is being started,
    // and its service must find the new path after the next boot.
    await refreshRegistrations(serviceSpec(state, env)).catch((error: unknown) =>
      say(
        `Warning: a merged kubeconfig or the service of cluster ${name} may have the old path: ${errorMessageOf(error)}`,
      ),
    );
  }
}
