/** `flotilla compose down`. */
import { unlessAborted } from '@flotilla/base';
import {
  type FollowedState,
  type Project,
  type ProjectState,
  attachedAnonymousClaims,
  followState,
  namedClaims,
  pruneFiles,
  readState,
  removeServices,
  selectServices,
  withoutUnusedResources,
} from '@flotilla/compose/project';
import { type Session, reportService } from './session.ts';
import { removeAndReport, reportDanglingVolumes } from './volumes.ts';

export interface DownFlags {
  readonly volumes?: boolean;
  readonly removeOrphans?: boolean;
}

export async function down(session: Session, flags: DownFlags): Promise<void> {
  const project = selectServices(session.project, session.services, { dependencies: false });
  const state = await readState(session);
  const names = [...Object.keys(project.services), ...(flags.removeOrphans ? findOrphanServices(project, state) : [])];
  if (state.size > 0)
    await unlessAborted(remove(session, names, await followState(session, session.group)), session.signal);
  else await pruneFiles(session);
  if (flags.volumes) {
    // As in Docker Compose, the anonymous volumes of orphans and those that were already dangling stay.
    const claims = [
      ...namedClaims(session.services.length > 0 ? withoutUnusedResources(project) : project),
      ...[...state].flatMap(([name, { object }]) => (name in project.services ? attachedAnonymousClaims(object) : [])),
    ];
    await removeAndReport(session, ({ claim }) => claims.includes(claim));
  }
  await reportDanglingVolumes(session);
}

/** Returns the services that run, and that the file does not have any more. */
export function findOrphanServices({ services, disabledServices }: Project, state: ProjectState): readonly string[] {
  return [...state.keys()].filter((name) => !(name in services) && !(name in disabledServices));
}

export async function remove(session: Session, names: readonly string[], followed: FollowedState): Promise<void> {
  await removeServices(session, names, { followed, onProgress: (name, text) => reportService(session, name, text) });
  await pruneFiles(session);
}
