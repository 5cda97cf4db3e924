/**
 * Associates a project directory with its record in the user's state directory, and removes that record when the
 * project's last cluster is destroyed.
 */
import { join } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { makeDirectory, projectsDirectory } from '@flotilla/cluster';
import { type Project, forgetEmptyProject, hasState, listProjects, recordProject } from '../state/project-records.ts';
import { whileLocked } from '../state/records.ts';
import { removePointer } from './pointer.ts';

/**
 * Records that a project is located at `path`.
 * @param known the project's existing record, which may still have an old path. Default: a record is created if none
 *   has this path.
 * @throws OperatingError `STATE_UNUSABLE` if the record cannot be written, or `FILE_LOCKED` if the records stay locked
 */
export async function claimProject(path: string, known?: Project): Promise<Project> {
  try {
    if (known?.path === path) return recordProject(path, known.id);
    makeDirectory(projectsDirectory());
    // Take a lock, so that two concurrent first starts in the same project do not create two records.
    return await whileLocked(join(projectsDirectory(), 'records'), () => {
      const present = listProjects().find((project) => project.path === path);
      if (known && present) forgetEmptyProject(present);
      return recordProject(path, (known ?? present)?.id);
    });
  } catch (cause) {
    if (cause instanceof OperatingError) throw cause;
    const text = `the state can't be kept in ${projectsDirectory()} (${errorMessageOf(cause)}): set XDG_STATE_HOME, or give --state-dir`;
    throw new OperatingError('STATE_UNUSABLE', text, { cause });
  }
}

/** Removes a project's record and its `.flotilla/project-id` file, unless the project still has a cluster. */
export function releaseProject(project: Project): void {
  if (hasState(project)) return;
  removePointer(project.path, project.id);
  forgetEmptyProject(project);
}
