/**
 * Orders the starts of `compose start` and `restart`. As in Docker Compose, the `depends_on` of the current file applies,
 * also to a service that is running or has been removed. A service whose dependency fails is left untouched.
 */
import { OperatingError, allEnded, unlessAborted, shellWord } from '@flotilla/base';
import { type StackService } from '../index.ts';
import { toObjectName } from '../stack-service/names.ts';
import { type FollowedState, type ProjectState, type ServiceState } from '../project/cluster/project-state.ts';
import { type Goal, assessConditions, isAwaitedJob } from '../project/cluster/progress.ts';
import { type Project, inDependencyOrder, requireService } from '../project/loader/project.ts';
import { translateDependencies } from '../project/translation/service.ts';
import { isDryRun } from './session/dry-run.ts';
import { type Session, awaitServices, reportService } from './session/session.ts';

interface Starts {
  readonly followed: FollowedState;
  readonly signal: AbortSignal;
  readonly until: Goal['until'];
  /** Starts a service if it needs to, and returns the written StackServices by name. */
  readonly start: (name: string, service: ServiceState) => Promise<ReadonlyMap<string, StackService>>;
  /** Replaces `start` in a dry run. Returns the progress text, or undefined if `start` would do nothing. */
  readonly preview: (name: string, service: ServiceState) => string | undefined;
}

/**
 * Starts each existing service once its dependencies allow it, and waits until all have reached the goal.
 * @param project the selected services, with only the dependencies that they require
 * @throws OperatingError `COMPOSE_FAILED`, or `COMPOSE_NOT_UP` if a dependency has been removed
 */
export async function startInOrder(session: Session, project: Project, starts: Starts): Promise<void> {
  if (isDryRun(session)) return previewStarts(session, project, starts);
  const { followed, signal, until, start } = starts;
  const goals = new Map<string, Goal>();
  const visits = new Map<string, Promise<void>>();
  const listVisitsBefore = (name: string, within: Project): readonly Promise<void>[] =>
    Object.keys(requireService(within, name).depends_on ?? {}).flatMap((other) => visits.get(other) ?? []);

  async function awaitConditions(name: string): Promise<void> {
    let reported = '';
    const met = followed.until((state) => {
      checkDependenciesExist(project, state, [name]);
      const progress = assessConditions(state, listDependencies(project, state, name), goals);
      if (progress && progress.text !== reported) reportService(session, name, (reported = progress.text));
      if (progress?.isBlocked) throw new OperatingError('COMPOSE_FAILED', `service ${name} could not start`);
      return !progress;
    });
    const hide = session.waits?.show(() => `service ${name} waits for its dependencies`);
    await unlessAborted(met, signal)
      .catch((error: unknown) => {
        throw signal.aborted ? new OperatingError('COMPOSE_FAILED', `timed out waiting for ${name}`) : error;
      })
      .finally(hide);
  }
  async function visitInOrder(name: string): Promise<void> {
    await Promise.allSettled(listVisitsBefore(name, session.project));
    await Promise.all(listVisitsBefore(name, project));
    await awaitConditions(name);
    const service = followed.current().get(name);
    if (!service) return;
    const written = (await start(name, service)).get(name) ?? service.object;
    const all = Object.keys(project.services).flatMap((other) => listDependencies(project, followed.current(), other));
    const mayExit = isAwaitedJob(written, all);
    // The stored dependencies may be outdated, so the final wait must not check them.
    goals.set(name, { written: { ...written, spec: { ...written.spec, dependsOn: undefined } }, until, mayExit });
  }
  for (const [name] of inDependencyOrder(session.project))
    if (name in project.services) visits.set(name, visitInOrder(name));
  await allEnded([...visits.values()]);
  await awaitServices(session, goals, { followed, signal });
}

function previewStarts(session: Session, project: Project, { followed, preview }: Starts): void {
  const state = followed.current();
  for (const [name] of inDependencyOrder(project)) {
    checkDependenciesExist(project, state, [name]);
    const service = state.get(name);
    const text = service && preview(name, service);
    if (text) reportService(session, name, text);
  }
}

/** A project without a file names the dependencies, but only the stored service has their conditions. */
function listDependencies(project: Project, state: ProjectState, name: string) {
  const named = translateDependencies(project, requireService(project, name));
  if (project.files.length > 0) return named;
  const stored = state.get(name)?.object.spec.dependsOn ?? [];
  return stored
    .filter(({ service }) => named.some((one) => one.service === service))
    .map((one) => ({ ...one, isWaived: undefined }));
}

/** @throws OperatingError `COMPOSE_NOT_UP` if a service needs the health, result or network of a missing dependency */
export function checkDependenciesExist(
  project: Project,
  state: ProjectState,
  names: readonly string[] = Object.keys(project.services),
): void {
  const existing = new Set([...state.keys()].map((name) => toObjectName(name)));
  for (const name of names) {
    const missing = listDependencies(project, state, name)
      .flatMap(({ service, condition, optional }) => (optional || condition === 'started' ? [] : service))
      .concat(state.get(name)?.object.spec.task.networkService ?? [])
      .find((service) => !existing.has(service));
    if (missing === undefined) continue;
    const message = `service ${name} depends on ${missing}, which has been removed: run \`compose up ${shellWord(name)}\``;
    throw new OperatingError('COMPOSE_NOT_UP', message);
  }
}
