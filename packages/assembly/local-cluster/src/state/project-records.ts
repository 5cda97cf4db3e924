/**
 * The user's state directory, which holds the clusters of all projects:
 *
 *   $XDG_STATE_HOME/flotilla/
 *     projects/<id>/project.json   the path of the project
 *     projects/<id>/<name>/        the state directory of one of its clusters
 *     projects/<id>/.migration/    exists while clusters of an older version are moved here
 *     clusters/                    links to the state directories that lie elsewhere
 *
 * No container can write here through a mount of its project, so these records are trusted.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, readdirSync, rmSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { errorCodeOf } from '@flotilla/base';
import { anyText, openRecord, optional } from '@flotilla/base/schema';
import { type StateDirectory, makeDirectory, projectMarker, projectsDirectory } from '@flotilla/cluster';
import { readRecord, writeRecord } from './records.ts';

const recordName = 'project.json';
const schema = openRecord<Pick<Project, 'path' | 'fingerprint'>>({
  path: anyText,
  fingerprint: optional(anyText, undefined),
});

export const projectIdPattern = /^[0-9a-f]{16}$/;

export interface Project {
  readonly id: string;
  /** The project's directory when it was last seen, without symlinks. */
  readonly path: string;
  /** See `directoryFingerprint`. */
  readonly fingerprint?: string | undefined;
  /** The parent of its clusters' state directories. */
  readonly base: string;
}

/** @throws OperatingError `STATE_BROKEN` */
export function listProjects(): readonly Project[] {
  const directory = projectsDirectory();
  return entriesIn(directory).flatMap((id) => readProject(join(directory, id)) ?? []);
}

/** The names in a directory. None if it is missing, was destroyed just now, is no directory, or belongs to another user. */
export function entriesIn(directory: string): readonly string[] {
  try {
    return readdirSync(directory);
  } catch (error) {
    if (['ENOENT', 'ENOTDIR', 'ELOOP', 'EACCES'].includes(errorCodeOf(error) ?? '')) return [];
    throw error;
  }
}

function readProject(base: string): Project | undefined {
  const id = basename(base);
  if (!projectIdPattern.test(id) || basename(dirname(base)) !== 'projects') return undefined;
  const record = readRecord(join(base, recordName), schema);
  return record && { ...record, id, base };
}

/** Undefined for a cluster that lies in a directory of the user's choice, or still in its project. */
export function projectOfCluster({ root }: Pick<StateDirectory, 'root'>): Project | undefined {
  return readProject(dirname(root));
}

/**
 * The path that stands for a project's cluster, `PROJECT/.flotilla/NAME`. Its context's name and its relative paths derive
 * from this path. Older versions kept the state there, so a migration changes neither.
 */
export function pathInProject(state: Pick<StateDirectory, 'root'>): string | undefined {
  const project = projectOfCluster(state);
  return project && join(project.path, projectMarker, basename(state.root));
}

/** Inode and birth time, which a rename keeps and a copy does not. Undefined if the file system has no birth times. */
export function directoryFingerprint(path: string): string | undefined {
  const found = statSync(path, { bigint: true, throwIfNoEntry: false });
  return found && found.birthtimeNs > 0n ? `${found.ino}@${found.birthtimeNs}` : undefined;
}

/** Records that a project is at `path`. Writes nothing if the record says so already. @param id default: a new one */
export function recordProject(path: string, id = randomBytes(8).toString('hex')): Project {
  const base = join(projectsDirectory(), id);
  const record = { path, fingerprint: directoryFingerprint(path) };
  makeDirectory(base);
  writeRecord(join(base, recordName), record);
  return { ...record, id, base };
}

export const migrationDirectory = ({ base }: Project): string => join(base, '.migration');

export function hasUnfinishedMigration(project: Project): boolean {
  return existsSync(migrationDirectory(project));
}

/** False if there is nothing but the record: neither a cluster nor an unfinished migration. */
export function hasState({ base }: Project): boolean {
  return entriesIn(base).some((name) => !name.startsWith(recordName));
}

/** Removes the record, unless the project still has state. */
export function forgetEmptyProject(project: Project): void {
  if (!hasState(project)) rmSync(project.base, { recursive: true, force: true });
}
