/**
 * Determines which recorded project a directory belongs to. A record with the directory's path always takes precedence
 * over the directory's `.flotilla/project-id` pointer, which is not trusted.
 */
import type { Pointer } from './pointer.ts';
import type { Project } from '../state/project-records.ts';

export interface KnownProject extends Project {
  readonly hasState: boolean;
}

export interface ProjectFacts {
  /** The path of the directory to match, with symlinks resolved. */
  readonly path: string;
  readonly fingerprint: string | undefined;
  readonly pointer: Pointer;
  readonly projects: readonly KnownProject[];
  readonly exists: (path: string) => boolean;
}

export type ProjectMatch =
  /** The directory is not associated with any cluster. */
  | { readonly type: 'new' }
  | { readonly type: 'own'; readonly project: Project }
  /** The directory was renamed: its `project-id` file names a project whose recorded directory no longer exists. */
  | { readonly type: 'renamed'; readonly project: Project }
  | ProjectConflict;

/** An ambiguous match, in which the user must decide which clusters the directory should use. */
export type ProjectConflict =
  /** The directory is a copy: its `project-id` file names a project that still exists at another path. */
  | { readonly type: 'copied'; readonly project: Project }
  /** The directory had clusters under another path, but its `project-id` file has been lost. */
  | { readonly type: 'unmarked'; readonly project: Project }
  /** The directory's `project-id` file is damaged, or names no project of this user on this machine. */
  | { readonly type: 'unknown' };

export function matchProject({ path, fingerprint, pointer, projects, exists }: ProjectFacts): ProjectMatch {
  const withState = projects.filter((project) => project.hasState);
  const own = withState.find((project) => project.path === path);
  if (own) return { type: 'own', project: own };
  const pointedId = pointer.type === 'valid' ? pointer.id : undefined;
  const pointed = withState.find(({ id }) => id === pointedId);
  if (pointed) return { type: exists(pointed.path) ? 'copied' : 'renamed', project: pointed };
  const former = withState.find((project) => fingerprint !== undefined && project.fingerprint === fingerprint);
  if (former) return { type: 'unmarked', project: former };
  // A record without any cluster can exist for this path, because a failed first start leaves one behind.
  const empty = projects.find((project) => project.path === path);
  if (pointer.type !== 'missing' && !projects.some(({ id }) => id === pointedId)) return { type: 'unknown' };
  return empty ? { type: 'own', project: empty } : { type: 'new' };
}

export function isConflict(match: ProjectMatch): match is ProjectConflict {
  return match.type === 'copied' || match.type === 'unmarked' || match.type === 'unknown';
}
