/**
 * Moves a stopped cluster from `PROJECT/.flotilla/NAME`, where older Flotilla versions kept it, to the user's state
 * directory.
 *
 * Within one file system this is a single rename. Otherwise it takes the following steps, each of which is synced to
 * disk before the next:
 *
 *   1. The cluster is copied to `BASE/.migration/draft-…/NAME`, and the copy is compared with the original.
 *   2. The copy is renamed to `BASE/.migration/verified/NAME`.
 *   3. The original is renamed to `PROJECT/.flotilla/.migrated/NAME`. From then on no Flotilla version starts it.
 *   4. The copy is renamed to `BASE/NAME`.
 *   5. The original is removed.
 *
 * After an interruption before step 3, the original is authoritative because it may have run again, so the migration
 * starts over. After step 3, the copy is authoritative and the remaining steps are completed.
 */
import { existsSync, mkdirSync, mkdtempSync, readdirSync, realpathSync, renameSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { OperatingError, errorCodeOf, errorMessageOf, syncDirectory } from '@flotilla/base';
import {
  type StateDirectory,
  isCopy,
  markAsOriginal,
  projectMarker,
  readRunning,
  stateDirectory,
} from '@flotilla/cluster';
import {
  copyTree,
  digestTree,
  isBelow,
  lockDirectory,
  machineMounts,
  removeMemoryDirectoriesBelow,
  removeTree,
} from '@flotilla/linux';
import { hasKeptNamespaces } from '@flotilla/runtime';
import { type Project, entriesIn, migrationDirectory } from '../state/project-records.ts';

export interface MigrationOptions {
  readonly signal: AbortSignal;
  /** Called before each step of a move to another file system. */
  readonly onStep: (name: string, step: MigrationStep) => void;
}

export type MigrationStep = 'copy' | 'verify' | 'retire' | 'commit' | 'remove';

const verifiedDirectory = (project: Project): string => join(migrationDirectory(project), 'verified');
const retiredDirectory = ({ path }: Project): string => join(path, projectMarker, '.migrated');

/**
 * Returns the reason why a cluster cannot be migrated now, with advice for the user, or undefined if it can be
 * migrated.
 */
export function migrationObstacle(state: StateDirectory): string | undefined {
  const real = realpathSync(state.root);
  if (real !== state.root) return `it is a link to ${real}, which commands reach with --state-dir`;
  const running = readRunning(state.running);
  if (running) return `it is running (process ${running.pid}), so stop it first`;
  if (hasKeptNamespaces(state.keptNamespaces) && !isCopy(state))
    return 'its pods are running, so start it once without `nodes.keepPods` and stop it';
  const mount = process.platform === 'linux' ? machineMounts().find(({ point }) => isBelow(point, real)) : undefined;
  return mount && `a file system is mounted at ${mount.point}, so unmount that first`;
}

/**
 * Completes or rolls back an interrupted migration, and then moves the given clusters. `migrationObstacle` must return
 * undefined for each of them.
 * @returns the new state directories
 * @throws OperatingError `MIGRATION_FAILED` if a step fails. Each cluster is then still complete in either its old or
 *   its new location.
 */
export async function migrateClusters(
  project: Project,
  clusters: readonly StateDirectory[],
  options: MigrationOptions,
): Promise<readonly StateDirectory[]> {
  const lock = lockMigration(project);
  try {
    const moved = [...(await recover(project))];
    for (const { root } of clusters) {
      const name = basename(root);
      if (!existsSync(join(project.base, name))) moved.push(await migrate(project, name, options));
    }
    await removeTree(migrationDirectory(project));
    return moved;
  } catch (cause) {
    const text =
      `the state could not be moved from ${join(project.path, projectMarker)} to ${project.base} (${errorMessageOf(cause)}). ` +
      'Nothing is lost: remove the cause, or set XDG_STATE_HOME to a place on the file system of the project, and try again';
    throw new OperatingError('MIGRATION_FAILED', text, { cause });
  } finally {
    lock.release();
  }
}

function lockMigration(project: Project) {
  try {
    return lockDirectory(migrationDirectory(project));
  } catch (cause) {
    if (errorCodeOf(cause) !== 'DATA_DIR_IN_USE') throw cause;
    const text = "another `flotilla up` is moving this project's state: try again when it has finished";
    throw new OperatingError('MIGRATION_FAILED', text, { cause });
  }
}

async function recover(project: Project): Promise<readonly StateDirectory[]> {
  const [work, verified] = [migrationDirectory(project), verifiedDirectory(project)];
  for (const name of entriesIn(work)) if (name.startsWith('draft-')) await removeTree(join(work, name));
  const moved: StateDirectory[] = [];
  for (const name of entriesIn(verified)) {
    const isRetired = existsSync(join(retiredDirectory(project), name));
    if (!isRetired && existsSync(join(project.path, projectMarker, name, 'pki')))
      await removeTree(join(verified, name));
    else moved.push(await commit(project, name));
  }
  await removeRetired(project);
  return moved;
}

async function migrate(project: Project, name: string, options: MigrationOptions): Promise<StateDirectory> {
  const original = stateDirectory(name, join(project.path, projectMarker));
  const target = stateDirectory(name, project.base);
  // Remove the cluster's memory-backed directories now. They are looked up by the state directory's path, which is
  // about to change.
  await removeMemoryDirectoriesBelow(original.root);
  try {
    await renameDurably(original.root, target.root);
    return target;
  } catch (error) {
    if (errorCodeOf(error) !== 'EXDEV') throw error;
  }
  await makeVerifiedCopy(project, original, options);
  options.onStep(name, 'retire');
  // Abort if the cluster was started during the copy, because the copy would be out of date.
  if (readRunning(original.running)) throw new Error(`cluster ${name} was started during the move`);
  mkdirSync(retiredDirectory(project), { recursive: true, mode: 0o700 });
  requireRealDirectory(retiredDirectory(project));
  await renameDurably(original.root, join(retiredDirectory(project), name));
  options.onStep(name, 'commit');
  await commit(project, name);
  options.onStep(name, 'remove');
  await removeRetired(project);
  return target;
}

async function makeVerifiedCopy(project: Project, original: StateDirectory, options: MigrationOptions): Promise<void> {
  const { signal, onStep } = options;
  const name = basename(original.root);
  const draft = stateDirectory(name, mkdtempSync(join(migrationDirectory(project), 'draft-')));
  try {
    onStep(name, 'copy');
    await copyTree({ from: original.root, to: draft.root, signal });
    onStep(name, 'verify');
    const [expected, found] = await Promise.all([digestTree(original.root, signal), digestTree(draft.root, signal)]);
    if (found !== expected) throw new Error('the copy differs from the original');
    // Mark the copy as the original, which it replaces. Otherwise its next start would detect a copy and choose new
    // addresses.
    if (!isCopy(original)) markAsOriginal(draft);
    await renameDurably(draft.root, join(verifiedDirectory(project), name));
  } finally {
    await removeTree(dirname(draft.root));
  }
}

async function commit(project: Project, name: string): Promise<StateDirectory> {
  const target = stateDirectory(name, project.base);
  await renameDurably(join(verifiedDirectory(project), name), target.root);
  return target;
}

/** Removes the old state directories of clusters whose copies have reached their final location. */
async function removeRetired(project: Project): Promise<void> {
  const retired = retiredDirectory(project);
  if (!existsSync(retired)) return;
  requireRealDirectory(retired);
  for (const name of readdirSync(retired))
    if (existsSync(join(project.base, name))) await removeTree(join(retired, name));
  if (readdirSync(retired).length === 0) await removeTree(retired);
}

/**
 * Throws if the path contains a symlink. A container could have planted one in the project, and nothing must be moved
 * or deleted through it.
 */
function requireRealDirectory(path: string): void {
  if (realpathSync(path) !== path) throw new Error(`${path} leads through a symlink`);
}

async function renameDurably(from: string, to: string): Promise<void> {
  const parent = dirname(to);
  mkdirSync(parent, { recursive: true, mode: 0o700 });
  renameSync(from, to);
  for (const directory of [parent, dirname(parent), dirname(from)]) await syncDirectory(directory);
}
