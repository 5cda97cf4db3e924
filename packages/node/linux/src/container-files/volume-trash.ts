/**
 * The trash for volume directories. A directory is renamed to `.trash_TIME_NAME` beside the other volumes, which works
 * even on a full disk. Several processes may share one trash, because each step is claimed by a rename.
 */
import { existsSync, readFileSync, readdirSync, renameSync, rmSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { errorCodeOf, removeIfEmpty, syncDirectory, writeFileDurably } from '@flotilla/base';
import { removeTree } from '../remove-tree.ts';
import { forgetExchange, renameVolumeTree } from './kept-ids.ts';

export interface TrashEntry {
  readonly directory: string;
  /** The time of the deletion, in milliseconds since the epoch. */
  readonly trashedAtMs: number;
}

const purgedPrefix = '.purged_';
/** Leaves room for the prefixes and suffixes of related files within the 255 bytes of a file name. */
const maxNameLength = 200;

const relatedPath = (path: string, prefix: string): string =>
  join(dirname(path), prefix + basename(path).slice(0, maxNameLength));
const recordPath = (path: string): string => relatedPath(path, '.record');
const listNames = (root: string): readonly string[] => (existsSync(root) ? readdirSync(root) : []);
const isDiskFull = (error: unknown): boolean => ['ENOSPC', 'EDQUOT'].includes(errorCodeOf(error) ?? '');

/** Returns the name that a directory has in the trash. */
function trashName(directory: string, trashedAtMs: number): string {
  return `.trash_${Math.floor(trashedAtMs)}_${directory}`.slice(0, maxNameLength);
}

/**
 * Moves a directory to the trash. An empty directory is removed instead, and a missing one is not an error.
 * @param record a description of the volume. It is dropped if the disk is full, when a deletion is needed most.
 */
export async function moveToTrash(path: string, record: string, nowMs: number): Promise<void> {
  removeIfEmpty(path);
  if (!existsSync(path)) return forgetExchange(path);
  const target = join(dirname(path), trashName(basename(path), nowMs));
  renameVolumeTree(path, target);
  await writeFileDurably(recordPath(target), record).catch((error: unknown) => {
    if (!isDiskFull(error)) throw error;
    return syncDirectory(dirname(path));
  });
}

/** Lists the trash of the volumes in `root`, oldest first. */
export function listTrash(root: string): readonly TrashEntry[] {
  return listNames(root)
    .filter((name) => /^\.trash_\d+_/.test(name))
    .map((directory) => ({ directory, trashedAtMs: Number(directory.split('_')[1]) }))
    .sort((a, b) => a.trashedAtMs - b.trashedAtMs);
}

export function readTrashRecord(path: string): string | undefined {
  return existsSync(recordPath(path)) ? readFileSync(recordPath(path), 'utf8') : undefined;
}

/** Renames a directory, which may be in the trash, to the unused path of a volume beside it. */
export async function recoverDirectory(path: string, target: string): Promise<void> {
  renameVolumeTree(path, target);
  rmSync(recordPath(path), { force: true });
  await syncDirectory(dirname(path));
}

/** Deletes a directory for good. It is renamed first, so that nobody can recover half of its files. */
export async function purgeDirectory(path: string): Promise<void> {
  const doomed = relatedPath(path, purgedPrefix);
  try {
    renameSync(path, doomed);
    await syncDirectory(dirname(path));
  } catch (error) {
    if (errorCodeOf(error) === 'ENOENT') return;
    if (!isDiskFull(error)) throw error;
    await removeTree(path);
  }
  rmSync(recordPath(path), { force: true });
  forgetExchange(path);
  await removeTree(doomed);
}

/** Lists the paths of the directories whose purge was interrupted, or is still running. */
export function listUnfinishedPurges(root: string): readonly string[] {
  return listNames(root).flatMap((name) => (name.startsWith(purgedPrefix) ? join(root, name) : []));
}
