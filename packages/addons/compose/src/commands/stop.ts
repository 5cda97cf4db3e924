/**
 * Implements `flotilla compose stop`, `start` and `restart`. These commands act on the services as they are stored in
 * the cluster. Only `up` applies changes to the compose file.
 */
import { OperatingError, timeoutSignal, unlessAborted } from '@flotilla/base';
import { toObjectName } from '../stack-service/names.ts';
import { type FollowedState, type ServiceState, followState, readState } from '../project/cluster/project-state.ts';
import {
  type RestartOptions,
  findServicesToStop,
  restartServices,
  stopServices,
} from '../project/cluster/lifecycle.ts';
import { hasPartlyExited } from '../project/cluster/progress.ts';
import { inDependencyOrder, selectServices, withServices } from '../project/loader/project.ts';
import { checkNotPaused, runningPods } from './container/exec.ts';
import { isDryRun } from './session/dry-run.ts';
import { checkLocalPorts, withPortsReleased } from './session/local-machine.ts';
import { runPreStop, startAfterHooks } from './hooks.ts';
import { reportPorts } from './ports.ts';
import { chosenServices, isStopped } from './session/selection.ts';
import { type Session, awaitServices, reportService } from './session/session.ts';
import { checkDependenciesExist, startInOrder } from './start-order.ts';

export interface StopFlags {
  /** The seconds between the stop signal and SIGKILL. Default: each service's `stop_grace_period`. */
  readonly timeout?: number | undefined;
}

export async function stop(session: Session, flags: StopFlags): Promise<void> {
  const state = await readState(session);
  if (state.size === 0) return;
  if (isDryRun(session))
    return findServicesToStop(state, chosenServices(session)).forEach(([name]) =>
      reportService(session, name, 'Stopped'),
    );
  const followed = await followState(session, session.group);
  await unlessAborted(stopAndReport(session, chosenServices(session), followed, flags), session.signal);
}

export function stopAndReport(
  session: Session,
  names: readonly string[],
  followed: FollowedState,
  flags?: StopFlags,
): Promise<void> {
  return withPortsReleased(session, followed, () =>
    stopServices(session, names, toStopOptions(session, followed, flags)),
  );
}

export function toStopOptions(session: Session, followed: FollowedState, { timeout }: StopFlags = {}) {
  return {
    project: session.project,
    followed,
    onProgress: (name: string, text: string): void => reportService(session, name, text),
    timeoutSeconds: timeout,
    runPreStop: (name: string, service: ServiceState) => runPreStop(session, name, service),
  };
}

export interface WaitFlags {
  readonly wait?: boolean;
  /** In seconds. Default, and if 0: no limit. */
  readonly waitTimeout?: number;
}

/** Returns a signal that is aborted by Ctrl-C or when `--wait-timeout` expires. */
export function limitWait({ signal }: Session, { waitTimeout }: WaitFlags): AbortSignal {
  return waitTimeout ? AbortSignal.any([signal, timeoutSignal(waitTimeout * 1000)]) : signal;
}

/** Starts the selected services and their dependencies, if they are stopped or have exited. */
export async function start(session: Session, flags: WaitFlags): Promise<void> {
  const state = await readState(session);
  const project = selectServices(session.project, session.services, { dependencies: true });
  const needsReplicas = Object.values(project.services).some(({ scale, deploy }) => (scale ?? deploy?.replicas) !== 0);
  if (
    [...state.values()].every(({ object }) => object.spec.replicas === 0) &&
    (needsReplicas || project.files.length === 0)
  )
    throw new OperatingError('COMPOSE_NOT_UP', 'there is no service to start: run `compose up`');
  for (const name of session.services)
    if (!state.has(name)) session.report(`warning: service ${name} has not been created: run \`compose up\``);
  if (state.size === 0) return checkDependenciesExist(project, state);
  for (const name of Object.keys(project.services)) checkNotPaused(name, runningPods(state.get(name)));
  const ended = new Map(
    [...state]
      .filter(([name, service]) => name in project.services && (service.object.spec.stopped || isStopped(service)))
      .map(([name, { object }]) => [name, object]),
  );
  if (session.isLocal) await checkLocalPorts(ended, state);
  const followed = await followState(session, session.group);
  const selected = [...state.keys()].filter((name) => name in project.services).map((name) => toObjectName(name));
  const options: RestartOptions = {
    waives: ({ service, condition }) => condition !== 'started' || !selected.includes(service),
  };
  await startInOrder(session, project, {
    followed,
    signal: limitWait(session, flags),
    preview: (name, service) => (ended.has(name) ? 'Started' : hasPartlyExited(service) ? 'Restarted' : undefined),
    until: flags.wait ? 'healthy' : 'started',
    start: (name, service) =>
      hasPartlyExited(service)
        ? restartServices(session, new Map([[name, service]]), options)
        : startAfterHooks({ ...session, project }, ended.has(name) ? [name] : [], followed, options),
  });
  if (!isDryRun(session)) await reportPorts(session, followed.current());
}

export async function restart(session: Session, flags: StopFlags & { readonly deps: boolean }): Promise<void> {
  const state = await readState(session);
  // As in Docker Compose, a restart requires only the dependencies that have `restart: true` and are selected too.
  const linked = withServices(session.project, (service) => ({
    ...service,
    depends_on: Object.fromEntries(Object.entries(service.depends_on ?? {}).filter(([, one]) => one.restart)),
  }));
  const names = [...session.services];
  for (const [name, { depends_on: dependencies = {} }] of inDependencyOrder(linked))
    if (flags.deps && Object.keys(dependencies).some((other) => names.includes(other))) names.push(name);
  const project = selectServices(linked, names, { dependencies: false });
  const chosen = new Map([...state].filter(([name]) => name in project.services));
  if (chosen.size === 0) {
    checkDependenciesExist(project, state);
    return session.report('warning: nothing to restart: `compose up` starts the services');
  }
  if (session.isLocal) await checkLocalPorts(new Map([...chosen].map(([name, { object }]) => [name, object])), state);
  const options = { timeoutSeconds: flags.timeout, waives: () => true };
  await startInOrder(session, project, {
    followed: await followState(session, session.group),
    signal: session.signal,
    preview: () => 'Restarted',
    until: 'started',
    start(name, service) {
      reportService(session, name, 'Restarting');
      return restartServices(session, new Map([[name, service]]), options);
    },
  });
}

export async function restartAndWait(
  session: Session,
  services: ReadonlyMap<string, ServiceState>,
  followed: FollowedState,
): Promise<void> {
  const stored = await restartServices(session, services);
  const goals = new Map([...stored].map(([name, written]) => [name, { written, until: 'started' }] as const));
  await awaitServices(session, goals, { followed });
}
