/** Determines which clusters belong to the project, before `flotilla up` starts one. */
import { existsSync } from 'node:fs';
import { basename } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import type { StateDirectory } from '@flotilla/cluster';
import {
  type Project,
  type ProjectClusters,
  claimProject,
  findProjectClusters,
  isConflict,
  writePointer,
} from '@flotilla/local-cluster';
import type { ProgramContext } from '../terminal/context.ts';
import { pathWord } from '../cluster-choice/hints.ts';
import { conflictError, unconfirmedError } from '../cluster-choice/project-conflicts.ts';
import { projectPath } from '../cluster-choice/project.ts';

export interface SettleFlags {
  readonly stateDir: string;
  /** `--adopt`: resolves a conflict over the project's clusters by taking over the existing clusters. */
  readonly adopt?: boolean;
  /** `--new`: resolves a conflict over the project's clusters by starting an empty cluster. */
  readonly new?: boolean;
}

/**
 * Registers the project, and resolves any conflict over its clusters.
 * Returns the directory in which a new cluster's state is created.
 * @throws OperatingError `PROJECT_CONFLICT` if it is unclear which clusters belong to the project
 * @throws OperatingError `INVALID_OPTIONS` if `--adopt` or `--new` is given without a conflict
 * @throws OperatingError `STATE_UNUSABLE` if the project does not exist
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
  for (const { root, volumes } of found.unconfirmed)
    say(`Warning: ${pathWord(root)} is not used. If you do not need the files in ${pathWord(volumes)}, remove it.`);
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
 * Chooses the existing project record to use, according to `--adopt` and `--new`. Returns undefined if the project
 * needs a new record.
 */
function chooseRecord(found: ProjectClusters, flags: SettleFlags & { readonly path: string }): Project | undefined {
  const { match, unconfirmed } = found;
  const own = match.type === 'own' ? match.project : undefined;
  const other = 'project' in match && !own ? match.project : undefined;
  if (flags.new === true) {
    if (!other && !isConflict(match) && unconfirmed.length === 0) throw noConflict();
    return own;
  }
  if (flags.adopt === true) {
    if (other) return other;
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
  const { unconfirmed } = findProjectClusters(path);
  if (unconfirmed.length > 0) throw unconfirmedError(unconfirmed, flags.stateDir);
}

function noConflict(): OperatingError {
  const text =
    '--adopt and --new resolve a conflict about the clusters of a project, and there is none: leave them out';
  return new OperatingError('INVALID_OPTIONS', text);
}
