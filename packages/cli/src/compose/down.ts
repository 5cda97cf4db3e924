/** `flotilla compose down` and `restart`. */
import {
  type FollowedState,
  type Goal,
  type Project,
  type ProjectState,
  followState,
  inDependencyOrder,
  pruneFiles,
  readState,
  removeServices,
  removeVolumes,
  restartService,
  selectServices,
  withoutUnusedResources,
} from '@flotilla/compose/project';
import { OperatingError, unlessAborted } from '@flotilla/base';
import { type Session, awaitServices, reportService } from './session.ts';

export interface DownFlags {
  readonly volumes?: boolean;
  readonly removeOrphans?: boolean;
}

export async function down(session: Session, flags: DownFlags): Promise<void> {
  const project = selectServices(session.project, session.services, { dependencies: false });
  const state = await readState(session);
  const names = [...Object.keys(project.services), ...(flags.removeOrphans ? orphansOf(project, state) : [])];
  if (state.size > 0)
    await unlessAborted(remove(session, names, await followState(session, session.group)), session.signal);
  else await pruneFiles(session);
  if (!flags.volumes) return;
  const scope = session.services.length > 0 ? withoutUnusedResources(project) : project;
  for (const name of await removeVolumes(session, scope)) session.report(` Volume ${name}  Removed`);
}

/** Returns the services that run, and that the file does not have any more. */
export function orphansOf({ services, disabledServices }: Project, state: ProjectState): readonly string[] {
  return [...state.keys()].filter((name) => !(name in services) && !(name in disabledServices));
}

export async function remove(session: Session, names: readonly string[], followed: FollowedState): Promise<void> {
  await removeServices(session, names, { followed, onRemoved: (name) => reportService(session, name, 'Removed') });
  await pruneFiles(session);
}

/** Restarts the services as they were last written: changes to the file need `up`. */
export async function restart(session: Session, flags: { readonly deps: boolean }): Promise<void> {
  const state = await readState(session);
  const goals = new Map<string, Goal>();
  for (const [name, { depends_on: dependencies = {} }] of inDependencyOrder(session.project)) {
    const follows = Object.entries(dependencies).some(([other, one]) => one.restart && goals.has(other));
    const isWanted = session.services.length === 0 || session.services.includes(name) || (flags.deps && follows);
    const object = state.get(name)?.object;
    if (object && isWanted) goals.set(name, { written: await restartService(session, object), until: 'started' });
  }
  if (goals.size === 0)
    throw new OperatingError('COMPOSE_NOT_UP', 'nothing to restart: `compose up` starts the services');
  await awaitServices(session, goals, { followed: await followState(session, session.group) });
}
