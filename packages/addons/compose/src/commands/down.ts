/** Implements `flotilla compose down` and `flotilla compose rm`. */
import { blankControlCharacters, unlessAborted } from '@flotilla/base';
import { type FollowedState, type ProjectState, followState, readState } from '../project/cluster/project-state.ts';
import {
  type ProjectVolume,
  attachedAnonymousClaims,
  isNamedVolumeOf,
  listVolumes,
} from '../project/cluster/volumes.ts';
import { listUnusedLinks } from '../project/cluster/shared-volumes.ts';
import { oneOffNameOf } from '../project/translation/one-off.ts';
import { pruneFiles } from '../project/cluster/apply.ts';
import { releaseSharedResources } from '../project/cluster/shared-resources.ts';
import { removeServices } from '../project/cluster/lifecycle.ts';
import { selectServices, withoutUnusedResources } from '../project/loader/project.ts';
import { isDryRun } from './session/dry-run.ts';
import { withoutObjects } from './session/read-only-cluster.ts';
import { meansTrue } from './booleans.ts';
import { removeServiceImages } from './images/remove-images.ts';
import type { RegistryImages } from './images/registry.ts';
import { withPortsReleased } from './session/local-machine.ts';
import { awaitsRemoval, chosenServices, findOrphanServices, isStopped, oneOffsIn } from './session/selection.ts';
import { type Session, reportService } from './session/session.ts';
import { type StopFlags, stop, toStopOptions } from './stop.ts';
import { removeAndReport, reportDanglingVolumes } from './remove-volumes.ts';

export interface DownFlags extends StopFlags {
  readonly volumes?: boolean;
  readonly removeOrphans?: boolean;
  readonly rmi?: 'local' | 'all';
}

export async function down(session: Session, given: DownFlags, images: RegistryImages): Promise<void> {
  const flags = { ...given, removeOrphans: removesOrphans(session, given) };
  const { project, services, report } = session;
  const state = await readState(session);
  const chosen = chosenServices(session);
  const oneOffs = oneOffsIn(state, services.length > 0 ? services : undefined);
  const kept = flags.removeOrphans ? [] : oneOffs.filter((key) => !awaitsRemoval(state.get(key)));
  const names = [
    ...chosen,
    ...oneOffs.filter((key) => !kept.includes(key)),
    ...(flags.removeOrphans ? findOrphanServices(project, state) : []),
  ];
  let after = session;
  if (isDryRun(session)) {
    after = previewRemoval(session, names, state);
    after = withoutObjects(after, await listUnusedLinks(after));
  } else if (state.size > 0) {
    const followed = await followState(session, session.group);
    await unlessAborted(remove(session, names, followed, flags), session.signal);
  } else {
    await pruneFiles(session);
    if (project.files.length === 0) report(`warning: project ${project.name} has no services to remove`);
  }
  if (kept.length > 0)
    report(`warning: containers of \`run\` are left (${describe(kept)}): --remove-orphans removes them`);
  if (!isDryRun(session)) await releaseSharedResources(session);
  if (flags.volumes) {
    // As in Docker Compose, `--volumes` does not delete the anonymous volumes of orphan services, or volumes that were
    // already dangling.
    const anonymous = anonymousClaimsOf(state, [...chosen, ...oneOffsIn(state, chosen)]);
    const isNamed = namedVolumeFilter(session, state);
    await removeVolumesOrSayWhy(after, (volume) => anonymous.includes(volume.claim) || isNamed(volume));
  }
  if (flags.rmi) await removeServiceImages(after, { scope: flags.rmi, before: state, images });
  await reportDanglingVolumes(session);
}

type OrphanFlags = Pick<DownFlags, 'removeOrphans'>;

function removesOrphans({ project }: Session, flags: OrphanFlags): boolean {
  return flags.removeOrphans ?? meansTrue(project.environment.get('COMPOSE_REMOVE_ORPHANS'));
}

/** Removes the project's orphans or warns about them, as `--remove-orphans` and Docker Compose's variables ask. */
export async function settleOrphans(session: Session, flags: OrphanFlags, followed: FollowedState): Promise<void> {
  const orphans = chooseOrphansToRemove(session, flags, followed.current());
  if (orphans.length > 0) await remove(session, orphans, followed);
}

/** Returns the orphans that `up` removes, and warns about those that it leaves. */
export function chooseOrphansToRemove(session: Session, flags: OrphanFlags, state: ProjectState): readonly string[] {
  const orphans = findOrphanServices(session.project, state);
  const isIgnored = !flags.removeOrphans && meansTrue(session.project.environment.get('COMPOSE_IGNORE_ORPHANS'));
  if (orphans.length === 0 || isIgnored) return [];
  if (removesOrphans(session, flags)) return orphans;
  session.report(`warning: found orphan services (${orphans.join(', ')}): --remove-orphans removes them`);
  return [];
}

/** Returns a predicate that selects the named volumes that `down --volumes` deletes. */
function namedVolumeFilter({ project, services }: Session, state: ProjectState): (volume: ProjectVolume) => boolean {
  if (project.files.length > 0) {
    const selected = withoutUnusedResources(selectServices(project, services, { dependencies: false }));
    return (volume) => isNamedVolumeOf(selected, volume);
  }
  // Without a compose file, select the named volumes that `up` created for this project.
  const mounted = services.flatMap((name) => state.get(name)?.object.spec.task.mounts ?? []);
  return ({ claim, anonymous, isBorrowed }) =>
    !anonymous && !isBorrowed && (services.length === 0 || mounted.some(({ source }) => source === claim));
}

function anonymousClaimsOf(state: ProjectState, names: readonly string[]): readonly string[] {
  return [...state].flatMap(([name, { object }]) => (names.includes(name) ? attachedAnonymousClaims(object) : []));
}

async function removeVolumesOrSayWhy(session: Session, isChosen: (volume: ProjectVolume) => boolean): Promise<void> {
  await removeAndReport(session, isChosen);
  for (const { claim, sharedWith } of (await listVolumes(session)).filter((one) => isChosen(one) && one.isInUse)) {
    const users = sharedWith ? ` by other projects (${sharedWith.join(', ')})` : '';
    session.report(` Volume ${claim}  Kept: it is still in use${users}`);
  }
}

const describe = (names: readonly string[]): string => names.map((key) => oneOffNameOf(key) ?? key).join(', ');

async function remove(
  session: Session,
  names: readonly string[],
  followed: FollowedState,
  flags?: StopFlags,
): Promise<void> {
  await withPortsReleased(session, followed, () =>
    removeServices(session, names, toStopOptions(session, followed, flags)),
  );
  await pruneFiles(session);
}

/** Replaces `remove` in a dry run. In the returned session, the services no longer use their volumes and images. */
export function previewRemoval(session: Session, names: readonly string[], state: ProjectState): Session {
  const removed = [...state].filter(([name]) => names.includes(name));
  for (const [name] of removed) reportService(session, name, 'Removed');
  return withoutObjects(
    session,
    removed.flatMap(([, { object, pods }]) => [object, ...pods]),
  );
}

export interface RmFlags {
  readonly force?: boolean;
  readonly stop?: boolean;
  readonly volumes?: boolean;
}

/**
 * Runs `compose rm`, which removes stopped services and stopped one-off containers. It never deletes a named volume.
 */
export async function removeContainers(session: Session, flags: RmFlags): Promise<void> {
  if (flags.stop) await stop(session, {});
  const chosen = chosenServices(session);
  const assumedStopped = isDryRun(session) && flags.stop ? chosen : [];
  const stoppedIn = (state: ProjectState): readonly string[] =>
    [...chosen, ...oneOffsIn(state, chosen)].filter(
      (name) => isStopped(state.get(name)) || (state.has(name) && assumedStopped.includes(name)),
    );
  const listed = stoppedIn(await readState(session));
  if (listed.length === 0) return session.report('No stopped containers');
  const lost = flags.volumes ? 'outside named volumes and bind mounts' : 'outside volumes and bind mounts';
  const plan = blankControlCharacters(`Going to remove ${describe(listed)}, with the files ${lost}`);
  if (isDryRun(session)) session.print(`${plan} (dry run)`);
  else if (flags.force) session.print(plan);
  else if (!(await session.confirm(plan))) return session.report('Nothing was removed; --force does not ask');

  const followed = await followState(session, session.group);
  const state = followed.current();
  // Check again which services are stopped, because another command may have started one while the confirmation prompt
  // was waiting.
  const names = stoppedIn(state).filter((name) => listed.includes(name));
  let after = session;
  if (isDryRun(session)) after = previewRemoval(session, names, state);
  else await unlessAborted(remove(session, names, followed), session.signal);
  const anonymous = anonymousClaimsOf(state, names);
  if (flags.volumes) await removeAndReport(after, ({ claim }) => anonymous.includes(claim));
  await reportDanglingVolumes(session);
}
