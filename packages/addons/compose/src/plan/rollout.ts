/**
 * Decides which spec a service runs. A new spec becomes the current spec once its `dependsOn` conditions are met. If
 * the new spec replaces the replicas, an update starts and moves through Swarm's update states:
 *
 *     updating ──> completed
 *         ├──────> paused
 *         └──────> rollback_started ──> rollback_completed
 *                         └───────────> rollback_paused
 *
 * All rollout state is stored in the StackService's status, so a new leader continues where the previous one stopped.
 */
import { timestamp } from '@flotilla/api';
import type {
  Dependency,
  StackService,
  StackServiceSpec,
  StackServiceStatus,
  UpdatePolicy,
  UpdateStatus,
} from '../stack-service/stack-service.ts';
import { hashReplicaRevision } from './pod-template.ts';
import { findSpecProblems } from './problems.ts';
import { type Census, type Sightings, countReplicas } from './replicas.ts';
import { countSlotRemovals, nextVolumeRecord } from './retention.ts';
import { type ClusterFacts, type Subject, type VolumeRecord, canEndForGood, isJob } from './subject.ts';
import type { Pace } from './workloads.ts';

export interface Observed extends Sightings {
  readonly service: StackService;
  readonly cluster: ClusterFacts;
  /** Looks up another StackService in the same namespace by name. */
  readonly sibling: (name: string) => StackService | undefined;
  /** The error message, if the API server rejected a write to one of the service's objects. */
  readonly writeFailure?: string | undefined;
}

export type Rollout = Pick<StackServiceStatus, 'acceptedGeneration' | 'currentSpec' | 'previousSpec' | 'update'> &
  VolumeRecord;

/**
 * The reason why a service's newest spec has not been rolled out yet: it is invalid, or a dependency is not ready or
 * has failed.
 */
export interface Obstacle {
  readonly phase: 'Waiting' | 'Failed';
  readonly message: string;
}

export function buildSubject(
  { service: { metadata, status = {} }, cluster }: Observed,
  spec: StackServiceSpec,
): Subject {
  return { namespace: metadata.namespace, name: metadata.name, spec, cluster, volumes: status };
}

export function readRolloutState({ status = {} }: StackService): Rollout {
  const { acceptedGeneration, currentSpec, previousSpec, update, imageVolumes, anonymousVolumes, slotRemovals } =
    status;
  return {
    acceptedGeneration,
    currentSpec,
    previousSpec,
    update,
    imageVolumes,
    anonymousVolumes,
    ...(slotRemovals && { slotRemovals }),
    ...(status.inheritedVolumes && { inheritedVolumes: status.inheritedVolumes }),
  };
}

/** Returns the next rollout state of a service. It advances by at most one transition per call. */
export function advanceRollout(observed: Observed): Rollout {
  const { service } = observed;
  const rollout = readRolloutState(service);
  const isNew = rollout.acceptedGeneration !== service.metadata.generation;
  const step = isNew && !findRolloutObstacle(observed) ? accept(observed, rollout) : monitor(observed, rollout);
  const cleared = rollout.inheritedVolumes && { inheritedVolumes: undefined };
  return { ...step, ...cleared, ...nextVolumeRecord(observed, { ...rollout, ...step }) };
}

export function findRolloutObstacle(observed: Observed): Obstacle | undefined {
  const { metadata, spec, status: { acceptedGeneration, currentSpec } = {} } = observed.service;
  if (acceptedGeneration === metadata.generation) return undefined;
  const problems = findSpecProblems(spec);
  if (problems.length > 0) return { phase: 'Failed', message: problems.join('; ') };
  const starts =
    !currentSpec ||
    (currentSpec.replicas ?? 1) < (spec.replicas ?? 1) ||
    currentSpec.stopped === true ||
    replacesReplicas(observed, currentSpec);
  if (!starts || spec.replicas === 0 || spec.stopped) return undefined;
  const obstacles = (spec.dependsOn ?? []).flatMap(
    (one) => dependencyObstacle(one, observed.sibling(one.service)) ?? [],
  );
  return obstacles.find(({ phase }) => phase === 'Failed') ?? obstacles[0] ?? findMissingVolumeSource(observed);
}

/** Without its source's volumes, a backup would silently read an empty directory. */
function findMissingVolumeSource({ service, sibling }: Observed): Obstacle | undefined {
  if (service.status?.inheritedVolumes) return undefined;
  const missing = service.spec.task.volumesFrom?.find((one) => !sibling(one.service)?.status?.currentSpec);
  return (
    missing && { phase: 'Failed', message: `cannot share the volumes of ${missing.service}, which does not exist` }
  );
}

export function dependencyObstacle(
  { service: name, condition, optional, isWaived }: Dependency,
  other: StackService | undefined,
): Obstacle | undefined {
  const waiting = {
    phase: 'Waiting',
    message: `waiting for ${name} to ${condition === 'healthy' ? 'be healthy' : condition === 'started' ? 'start' : 'complete'}`,
  } as const;
  const failed = (why: string) =>
    optional || isWaived ? undefined : ({ phase: 'Failed', message: `dependency ${name} ${why}` } as const);
  if (!other) return optional || isWaived ? undefined : waiting;
  const { phase, message, observedGeneration } = other.status ?? {};
  if (observedGeneration !== other.metadata.generation) return waiting;
  // A stopped dependency does not block the service, because `compose restart` must restart a service even if the user
  // has stopped one of its dependencies.
  if (phase === 'Stopped' || other.spec.replicas === 0) return undefined;
  if (condition === 'started' && other.status?.hasStarted) return undefined;
  if (phase === 'Failed') return failed(`has failed: ${message}`);
  if (condition === 'started') return phase === 'Waiting' || phase === 'Starting' ? waiting : undefined;
  if (condition === 'completed') {
    if (!canEndForGood(other.spec)) return failed('always restarts, so it never completes');
    return phase === 'Completed' ? undefined : waiting;
  }
  if (phase === 'Unhealthy' || phase === 'Completed')
    return failed(phase === 'Unhealthy' ? 'is unhealthy' : 'has exited');
  // While a new spec waits, the status describes the old replicas.
  if (phase !== 'Waiting' && other.status?.lacksHealthcheck) return failed('has no healthcheck configured');
  return phase === 'Ready' ? undefined : waiting;
}

function replacesReplicas(observed: Observed, current: StackServiceSpec): boolean {
  return (
    hashReplicaRevision(buildSubject(observed, current)) !==
    hashReplicaRevision(buildSubject(observed, observed.service.spec))
  );
}

function accept(observed: Observed, rollout: Rollout): Rollout {
  const { currentSpec, previousSpec, update } = rollout;
  const { metadata, spec } = observed.service;
  const slotRemovals = countSlotRemovals(rollout, spec);
  const accepted = {
    acceptedGeneration: metadata.generation,
    currentSpec: spec,
    ...(slotRemovals && { slotRemovals }),
  };
  if (!currentSpec) return accepted;
  // Keep the older rollback target if the current spec never ran successfully on all replicas. An update in state
  // `updating` whose replicas are all ready counts as successful, because `docker service update` returns before the
  // old replicas have terminated.
  const isUnproven =
    update?.state === 'paused' || (update?.state === 'updating' && !hasConverged(observed, currentSpec));
  const previous = isUnproven ? previousSpec : currentSpec;
  // If the old or the new spec is `stopped`, there are no replicas to replace or roll back, so no update is started.
  if (spec.stopped || currentSpec.stopped) return { ...accepted, previousSpec: previous, update: undefined };
  if (!replacesReplicas(observed, currentSpec)) {
    return { ...accepted, previousSpec: previous, update: update?.completedAt === undefined ? update : undefined };
  }
  const started = { state: 'updating', message: 'update in progress', startedAt: timestamp(observed.nowMs) } as const;
  return { ...accepted, previousSpec: previous, update: isJob(spec) ? undefined : started };
}

function hasConverged(observed: Observed, spec: StackServiceSpec): boolean {
  const { desired = Infinity, replicas } = countReplicas(buildSubject(observed, spec), observed);
  return replicas.filter(({ state, failure }) => state === 'ready' && failure === undefined).length >= desired;
}

function monitor(observed: Observed, rollout: Rollout): Rollout {
  const { currentSpec, previousSpec, update } = rollout;
  if (!currentSpec || !isUnderWay(update)) return rollout;
  const isRollback = update.state === 'rollback_started';
  const what = isRollback ? 'rollback' : 'update';
  const { failureAction = 'pause', maxFailureRatio = 0 } = policyOf(rollout);
  const census = countReplicas(buildSubject(observed, currentSpec), observed);
  const failures = failuresOf(census, update);
  const tooMany = failures.length > maxFailureRatio * (census.desired ?? Infinity) ? failures[0] : undefined;
  const failure = observed.writeFailure ?? census.rejection ?? tooMany;
  if (failure !== undefined && failureAction === 'rollback' && !isRollback && previousSpec) {
    const started = { message: `update rolled back: ${failure}`, startedAt: timestamp(observed.nowMs) };
    return {
      ...rollout,
      currentSpec: previousSpec,
      previousSpec: undefined,
      update: { state: 'rollback_started', ...started },
    };
  }
  if (failure !== undefined && failureAction !== 'continue') {
    const state = isRollback ? 'rollback_paused' : 'paused';
    return { ...rollout, update: { ...update, state, message: `${what} paused: ${failure}` } };
  }
  if (observed.nowMs < completionMs(census, rollout)) return rollout;
  const ending = isRollback
    ? ({ state: 'rollback_completed' } as const)
    : ({ state: 'completed', message: 'update completed' } as const);
  return { ...rollout, update: { ...update, ...ending, completedAt: timestamp(observed.nowMs) } };
}

function isUnderWay(update: UpdateStatus | undefined): update is UpdateStatus {
  return update?.state === 'updating' || update?.state === 'rollback_started';
}

function policyOf({ currentSpec, update }: Rollout): UpdatePolicy {
  return (update?.state.startsWith('rollback') ? currentSpec?.rollback : currentSpec?.update) ?? {};
}

/**
 * Returns the failure messages of replicas created since the update or rollback started. Older replicas are ignored, so
 * that a rollback is not blamed for past crashes of replicas that the update never replaced.
 */
function failuresOf({ replicas }: Census, { startedAt }: UpdateStatus): readonly string[] {
  return replicas.flatMap(({ pod, failure }) =>
    (pod.metadata.creationTimestamp ?? '') >= startedAt ? (failure ?? []) : [],
  );
}

/**
 * Returns the time at which the update in progress will be complete if nothing changes. Returns Infinity if there is no
 * update, or if it is still waiting for replicas.
 */
export function completionMs(census: Census, rollout: Rollout): number {
  const { desired, replicas, leaving, completed } = census;
  if (!isUnderWay(rollout.update) || desired === undefined || leaving.length > 0) return Infinity;
  const ready = replicas.filter(({ state }) => state === 'ready');
  const failed = failuresOf({ ...census, replicas: replicas.filter(({ state }) => state !== 'ready') }, rollout.update);
  if (ready.length + completed + failed.length < desired) return Infinity;
  const monitorMs = (policyOf(rollout).monitorSeconds ?? 5) * 1000;
  // Add one second to the time at which each replica became ready, because that timestamp is truncated to whole
  // seconds.
  return ready.reduce((latest, { atMs }) => Math.max(latest, monitorMs && atMs + 1000 + monitorMs), 0);
}

function isRestart({ currentSpec, previousSpec }: Rollout): boolean {
  const [now, before] = [currentSpec?.task, previousSpec?.task];
  if (!now?.retention || !before?.retention) return false;
  return now.retention.containerId === before.retention.containerId && now.forceUpdate !== before.forceUpdate;
}

export function decideRolloutPace(census: Census, rollout: Rollout): Pace {
  const { update } = rollout;
  const broken = { ...census, replicas: census.replicas.filter(({ state }) => state !== 'ready') };
  return {
    // As in Docker Compose, a restart stops all replicas at once, whatever the update policy.
    policy: isRestart(rollout) ? { ...policyOf(rollout), parallelism: 0, order: 'stop-first' } : policyOf(rollout),
    isPaused: update?.state === 'paused' || update?.state === 'rollback_paused',
    tolerated: isUnderWay(update) ? failuresOf(broken, update).length : 0,
  };
}
