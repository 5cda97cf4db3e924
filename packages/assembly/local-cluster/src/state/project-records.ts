/**
 * Reads and writes the project records in the user's state directory, which holds the clusters of all projects:
 *
 *   $XDG_STATE_HOME/flotilla/
 *     projects/<id>/project.json   the path of the project
 *     projects/<id>/<name>/        the state directory of one of its clusters
 *     projects/compose/shared/     the state directory of the cluster that Compose projects share
 *     clusters/                    links to the state directories that are located elsewhere
 *
 * These records are trusted, because a container that mounts a project directory cannot write to them.
 */
import { randomBytes } from 'node:crypto';
import { readdirSync, rmSync, statSync } from 'node:fs';
import { basename, dirname, join } from 'node:path';
import { removeIfEmpty, tolerate } from '@flotilla/base';
import { anyText, openRecord, optional } from '@flotilla/base/schema';
import { type StateDirectory, makeDirectory, projectMarker, projectsDirectory } from '@flotilla/cluster';
import { readRecord, writeRecord } from './records.ts';

const recordName = 'project.json';
const schema = openRecord<Pick<Project, 'path' | 'fingerprint'>>({
  path: anyText,
  fingerprint: optional(anyText),
});

export const projectIdPattern = /^[0-9a-f]{16}$/;

export interface Project {
  readonly id: string;
  /** The project's last known directory, with symlinks resolved. */
  readonly path: string;
  /**
   * The inode number and birth time of the project's directory, which identify it even after it has been renamed. See
   * `directoryFingerprint`.
   */
  readonly fingerprint?: string | undefined;
  /** The directory that contains the state directories of the project's clusters. */
  readonly base: string;
}

/**
 * Returns all recorded projects.
 * @throws OperatingError `STATE_BROKEN` if a record is damaged
 */
export function listProjects(): readonly Project[] {
  const directory = projectsDirectory();
  return entriesIn(directory).flatMap((id) => readProject(join(directory, id)) ?? []);
}

/**
 * Lists the names in a directory. Returns an empty list if the path is missing, is not a directory, or is not
 * accessible to this user.
 */
export function entriesIn(directory: string): readonly string[] {
  return tolerate(['ENOENT', 'ENOTDIR', 'ELOOP', 'EACCES'], () => readdirSync(directory)) ?? [];
}

function readProject(base: string): Project | undefined {
  const id = basename(base);
  if (!projectIdPattern.test(id) || basename(dirname(base)) !== 'projects') return undefined;
  const record = readRecord(join(base, recordName), schema);
  return record && { ...record, id, base };
}

/**
 * Returns the project that a cluster belongs to. Returns undefined for a cluster in a custom `--state-dir`, or one
 * whose state is still inside its project directory.
 */
export function projectOfCluster({ root }: Pick<StateDirectory, 'root'>): Project | undefined {
  return readProject(dirname(root));
}

/**
 * Returns the nominal path of a project's cluster, `PROJECT/.flotilla/NAME`. The cluster's context name and its
 * relative paths are derived from it.
 */
export function pathInProject(state: Pick<StateDirectory, 'root'>): string | undefined {
  const project = projectOfCluster(state);
  return project && join(project.path, projectMarker, basename(state.root));
}

/**
 * Returns a directory's inode number and birth time, which a rename preserves and a copy does not. Returns undefined if
 * the directory is missing or the file system has no birth times.
 */
export function directoryFingerprint(path: string): string | undefined {
  const found = statSync(path, { bigint: true, throwIfNoEntry: false });
  return found && found.birthtimeNs > 0n ? `${found.ino}@${found.birthtimeNs}` : undefined;
}

/**
 * Records that a project is located at `path`. Writes nothing if the record is already up to date.
 * @param id the project's ID. Default: a new random ID.
 */
export function recordProject(path: string, id = randomBytes(8).toString('hex')): Project {
  const base = join(projectsDirectory(), id);
  const record = { path, fingerprint: directoryFingerprint(path) };
  makeDirectory(base);
  writeRecord(join(base, recordName), record);
  return { ...record, id, base };
}

const isRecordFile = (name: string): boolean => name.startsWith(recordName);

/** Returns true if the project has any state besides its record, that is, a cluster. */
export function hasState({ base }: Project): boolean {
  return entriesIn(base).some((name) => !isRecordFile(name));
}

/** Removes a project's record, unless the project still has a cluster. */
export function forgetEmptyProject(project: Project): void {
  if (hasState(project)) return;
  for (const name of entriesIn(project.base).filter(isRecordFile)) rmSync(join(project.base, name), { force: true });
  removeIfEmpty(project.base);
}
