/** Connects a project to its record, and disconnects it when its last cluster is destroyed. */
import { join } from 'node:path';
import { OperatingError, errorMessageOf } from '@flotilla/base';
import { makeDirectory, projectsDirectory } from '@flotilla/cluster';
import { type Project, forgetEmptyProject, hasState, listProjects, recordProject } from '../state/project-records.ts';
import { whileLocked } from '../state/records.ts';
import { removePointer } from './pointer.ts';

/**
 * Records that a project is at `path`.
 * @param known the record that belongs to the project, perhaps under another path. Default: a new one.
 * @throws OperatingError `STATE_UNUSABLE`, `FILE_LOCKED`
 */
export async function claimProject(path: string, known?: Project): Promise<Project> {
  try {
    if (known?.path === path) return recordProject(path, known.id);
    makeDirectory(projectsDirectory());
    // Two first starts in one project must not give it two records.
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

/** Removes the record and the pointer of a project that has no cluster left. */
export function releaseProject(project: Project): void {
  if (hasState(project)) return;
  removePointer(project.path, project.id);
  forgetEmptyProject(project);
}
