/** Decides which recorded project a directory is. A record of its path always counts for more than its untrusted pointer. */
import type { Pointer } from './pointer.ts';
import type { Project } from '../state/project-records.ts';

export interface KnownProject extends Project {
  /** Whether it has a cluster, or an unfinished migration of one. */
  readonly hasState: boolean;
}

export interface ProjectFacts {
  /** The directory, without symlinks. */
  readonly path: string;
  readonly fingerprint: string | undefined;
  readonly pointer: Pointer;
  readonly projects: readonly KnownProject[];
  readonly exists: (path: string) => boolean;
}

export type ProjectMatch =
  /** Nothing connects the directory to a cluster. */
  | { readonly type: 'new' }
  | { readonly type: 'own'; readonly project: Project }
  /** The pointer names a project whose directory is gone. */
  | { readonly type: 'renamed'; readonly project: Project }
  | ProjectConflict;

/** Only the user can say which clusters are meant. */
export type ProjectConflict =
  /** The pointer names a project that still exists. */
  | { readonly type: 'copied'; readonly project: Project }
  /** The directory had clusters under another path, and has lost its pointer. */
  | { readonly type: 'unmarked'; readonly project: Project }
  /** The pointer is damaged, or names no project of this user and machine. */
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
  // A first start that has failed leaves a record without state.
  const empty = projects.find((project) => project.path === path);
  if (pointer.type !== 'missing' && !projects.some(({ id }) => id === pointedId)) return { type: 'unknown' };
  return empty ? { type: 'own', project: empty } : { type: 'new' };
}

export function isConflict(match: ProjectMatch): match is ProjectConflict {
  return match.type === 'copied' || match.type === 'unmarked' || match.type === 'unknown';
}
