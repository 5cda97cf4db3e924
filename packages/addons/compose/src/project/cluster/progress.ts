/**
 * Determines from a project's state how far a service has progressed toward started or healthy since a command wrote
 * its spec.
 */
import { isDeepStrictEqual } from 'node:util';
import {
  type Pod,
  failedPostStartHook,
  findCondition,
  isFinished,
  isTerminating,
  missingBindSource,
} from '@flotilla/api';
import { dependencyObstacle } from '../../plan/rollout.ts';
import { isJob } from '../../plan/subject.ts';
import { revisionLabel, slotLabel } from '../../stack-service/names.ts';
import type { Dependency, StackService } from '../../stack-service/stack-service.ts';
import type { ProjectState, ServiceState } from './project-state.ts';

export interface Progress {
  readonly outcome: 'pending' | 'done' | 'failed';
  /** The status text to show to the user, such as `Healthy` or `Waiting: …`. */
  readonly text: string;
  /** True if the service has failed because of a dependency, a hook or an invalid spec, and not by running. */
  readonly isBlocked?: true;
}

export interface Goal {
  /**
   * The StackService as the API server returned it when the command wrote it. Its UID and generation identify the spec
   * to wait for.
   */
  readonly written: StackService;
  readonly until: 'started' | 'healthy';
  /** If true, a service that has completed counts as healthy. Default: false. */
  readonly mayExit?: boolean;
}

/** Returns true if the service is meant to exit: it has a job's mode, or one of `dependencies` awaits its completion. */
export function isAwaitedJob({ metadata, spec }: StackService, dependencies: readonly Dependency[]): boolean {
  const awaitsIt = ({ service, condition }: Dependency) => service === metadata.name && condition === 'completed';
  return isJob(spec) || dependencies.some(awaitsIt);
}

/** Matches container waiting reasons that mean that the container will not start until the user fixes something. */
const hopelessReasons =
  /^(ErrImage|ImagePullBackOff|InvalidImageName|CreateContainer|RunContainerError|NetworkPolicyNotEnforced)/;
/**
 * The number of container restarts after which waiting for a healthy service fails. A few are tolerated because many
 * programs exit repeatedly until their database is up.
 */
const toleratedRestarts = 3;

export function assessServiceProgress(state: ProjectState, name: string, goal: Goal): Progress {
  const { written, until, mayExit } = goal;
  const service = state.get(name);
  if (!isCurrent(service, written)) return { outcome: 'pending', text: '' };
  const { phase = 'Starting', message, update, hasStarted } = service.object.status ?? {};
  const described = message ? `${phase}: ${message}` : phase;

  if (isBlocked(service)) return { outcome: 'failed', text: described, isBlocked: true };
  if (update?.state === 'updating') return { outcome: 'pending', text: 'Updating' };
  if (update?.state === 'rollback_started') return { outcome: 'pending', text: `Rolling back: ${update.message}` };
  if (update && update.state !== 'completed' && !isDeepStrictEqual(update, written.status?.update)) {
    const what = update.state === 'rollback_completed' ? 'Rolled back' : 'Update paused';
    return { outcome: 'failed', text: `${what}: ${update.message}` };
  }
  if (hasSurplusReplicas(service, written)) return { outcome: 'pending', text: 'Scaling down' };
  switch (phase) {
    case 'Failed':
      if (failedPostStartHook.isIn(message)) return { outcome: 'failed', text: described, isBlocked: true };
      return { outcome: hasStarted && until === 'started' ? 'done' : 'failed', text: described };
    case 'Completed':
      return { outcome: until === 'started' || mayExit ? 'done' : 'failed', text: 'Exited' };
    case 'Stopped':
      return { outcome: 'done', text: 'Stopped' };
    case 'Ready':
      return { outcome: 'done', text: hasHealthcheck(service.object) ? 'Healthy' : 'Started' };
    case 'Running':
      return { outcome: until === 'started' ? 'done' : 'pending', text: 'Started' };
    case 'Unhealthy':
      return { outcome: until === 'started' ? 'done' : 'failed', text: described };
    case 'Starting':
      return startingProgress(service, until) ?? { outcome: 'pending', text: described };
    case 'Waiting':
      return { outcome: 'pending', text: described };
  }
}

/** Returns true if the write has scaled the service down, and a replica that it removes still has a pod. */
function hasSurplusReplicas({ object, pods }: ServiceState, { spec, status }: StackService): boolean {
  const { mode = 'replicated', replicas = 1 } = spec;
  if (mode !== 'replicated' || replicas >= (status?.replicas?.desired ?? 0)) return false;
  const desired = object.status?.replicas?.desired ?? replicas;
  return pods.some(({ metadata }) => Number(metadata.labels?.[slotLabel]) > desired);
}

/** Returns true if the controller will not start the service's newest spec. Any pods are those of an earlier spec. */
function isBlocked({ object: { status } }: ServiceState): boolean {
  return status?.phase === 'Failed' && status.acceptedGeneration !== status.observedGeneration;
}

/**
 * Checks the dependencies of a service for which a command starts no replica. The controller checks them only
 * before it starts replicas, but Docker Compose waits for them at every `up`. Returns undefined if they are satisfied.
 * @param goals the services that the command has written; other dependencies are ignored
 */
export function assessDependencies(
  state: ProjectState,
  name: string,
  goals: ReadonlyMap<string, Goal>,
): Progress | undefined {
  const [service, written] = [state.get(name), goals.get(name)?.written];
  if (!written || !isCurrent(service, written)) return undefined;
  const isKept = written.status?.revision && service.object.status?.revision === written.status.revision;
  return isKept || written.spec.replicas === 0
    ? assessConditions(state, written.spec.dependsOn ?? [], goals)
    : undefined;
}

/** Returns undefined if those of the `dependencies` that are among the `goals` are healthy or complete, as required. */
export function assessConditions(
  state: ProjectState,
  dependencies: readonly Dependency[],
  goals: ReadonlyMap<string, Goal>,
): Progress | undefined {
  const obstacles = [...goals].flatMap(([key, goal]) => {
    const dependency = dependencies.find((one) => one.service === goal.written.metadata.name);
    if (!dependency || dependency.condition === 'started') return [];
    const other = state.get(key);
    return dependencyObstacle(dependency, isCurrent(other, goal.written) ? other.object : goal.written) ?? [];
  });
  const failed = obstacles.find(({ phase }) => phase === 'Failed');
  if (failed) return { outcome: 'failed', text: `Failed: ${failed.message}`, isBlocked: true };
  return obstacles[0] && { outcome: 'pending', text: `Waiting: ${obstacles[0].message}` };
}

/** Returns true if all replicas of the service have exited without being stopped, and none will be restarted. */
export function hasExited({ object: { metadata, spec, status }, pods }: ServiceState): boolean {
  if (!status || pods.length === 0 || !pods.every(isFinished)) return false;
  if (status.phase === 'Completed' || status.phase === 'Failed') return true;
  // `ps` shows an exit before the Job and then the service report it, and the next command may come in between.
  const { condition } = spec.task.restart ?? {};
  const isFinal = (pod: Pod): boolean =>
    pod.metadata.labels?.[revisionLabel] === status.revision &&
    !isTerminating(pod) &&
    !findCondition(pod, 'DisruptionTarget') &&
    (condition === 'none' || (condition === 'on-failure' && pod.status?.phase === 'Succeeded'));
  return (
    status.observedGeneration === metadata.generation &&
    status.acceptedGeneration === metadata.generation &&
    pods.filter(isFinal).length === status.replicas?.desired
  );
}

/** Returns true if a replica has exited permanently while another one runs, which is normal only for a job. */
export function hasPartlyExited(service: ServiceState): boolean {
  const { spec, status } = service.object;
  const hasExit = Boolean(status?.replicas?.completed) || (status?.phase === 'Failed' && service.pods.some(isFinished));
  return hasExit && !isJob(spec) && containersOf(service).length > 0;
}

const hasHealthcheck = ({ spec }: StackService): boolean => (spec.task.healthcheck?.test?.[0] ?? 'NONE') !== 'NONE';

/** Returns a message for each failed dependency that has `required: false`. */
export function listOptionalFailures(state: ProjectState, { written }: Goal): readonly string[] {
  return [...state.values()].flatMap(({ object }) => {
    const dependency = written.spec.dependsOn?.find((one) => one.optional && one.service === object.metadata.name);
    const obstacle = dependency && dependencyObstacle({ ...dependency, optional: false }, object);
    return obstacle?.phase === 'Failed' ? obstacle.message : [];
  });
}

function containersOf(service: ServiceState | undefined) {
  return (service?.pods ?? [])
    .filter((pod) => !isFinished(pod) && !isTerminating(pod))
    .flatMap(({ status }) => status?.containerStatuses ?? []);
}

/**
 * Returns true if none of the service's containers is running, and each has crashed or failed to start. The kubelet's
 * backoff may delay the next attempt by minutes.
 */
export function isStuck(service: ServiceState | undefined): boolean {
  const containers = containersOf(service);
  return (
    containers.length > 0 &&
    containers.every(
      ({ state, restartCount }) =>
        !state?.running && (restartCount > 0 || hopelessReasons.test(state?.waiting?.reason ?? '')),
    )
  );
}

function startingProgress(service: ServiceState, until: Goal['until']): Progress | undefined {
  const containers = containersOf(service);
  const stuck = containers
    .map(({ state }) => state?.waiting)
    .find((one) => hopelessReasons.test(one?.reason ?? '') || missingBindSource.isIn(one?.message));
  if (stuck) return { outcome: 'failed', text: `Failed: ${stuck.message ?? stuck.reason}` };
  const unstartable = containers
    .map(({ state, lastState }) => (state?.running ? undefined : (state?.terminated ?? lastState?.terminated)))
    .find((exit) => exit?.reason === 'StartError');
  if (unstartable) return { outcome: 'failed', text: `Failed: ${unstartable.message}` };
  const restarts = Math.max(0, ...containers.map(({ restartCount }) => restartCount));
  if (restarts === 0) return undefined;
  if (until === 'started') return { outcome: 'done', text: 'Restarting' };
  return restarts > toleratedRestarts ? { outcome: 'failed', text: 'Failed: it keeps exiting' } : undefined;
}

/**
 * Returns the exit code of a service that has exited permanently, or undefined if it has not. A service that failed
 * without ever starting has exit code 1.
 */
export function findFinalExitCode(
  service: ServiceState | undefined,
  { written }: Pick<Goal, 'written'>,
): number | undefined {
  if (!isCurrent(service, written) || !service.pods.every(isFinished)) return undefined;
  const phase = service.object.status?.phase;
  if (phase !== 'Failed') return phase === 'Completed' ? 0 : undefined;
  const codes = service.pods.map(({ status }) => status?.containerStatuses?.[0]?.state?.terminated?.exitCode);
  return codes.findLast(Boolean) ?? 1;
}

/**
 * Returns true if the service's status reflects the given write: it has the same UID, and has observed at least that
 * generation.
 */
export function isCurrent(service: ServiceState | undefined, { metadata }: StackService): service is ServiceState {
  const { metadata: found, status } = service?.object ?? {};
  return found?.uid === metadata.uid && (status?.observedGeneration ?? 0) >= (metadata.generation ?? 0);
}
