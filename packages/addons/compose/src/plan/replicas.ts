/** Derives the state of a service's replicas from its pods and workloads. */
import {
  type Event,
  type Job,
  type Pod,
  failedPostStartHook,
  findCondition,
  healthcheckPendingCondition,
  isPaused,
  imageHealthcheckCondition,
  isFinished,
  isReady,
  isTerminating,
  missingBindSource,
  missingImageVolumes,
  secondsToBecomeHealthy,
} from '@flotilla/api';
import { revisionLabel, slotLabel } from '../stack-service/names.ts';
import type { Task } from '../stack-service/stack-service.ts';
import { hashReplicaRevision, usesImageHealthcheck } from './pod-template.ts';
import { type Subject, canEndForGood, isGlobal } from './subject.ts';
import { type Workload, buildWorkloads } from './workloads.ts';

export interface Replica {
  readonly pod: Pod;
  readonly state: 'starting' | 'running' | 'unhealthy' | 'ready' | 'completed' | 'exited';
  /**
   * A message that explains why the replica is currently not running or is unhealthy. Undefined if there is no problem.
   */
  readonly problem: string | undefined;
  /**
   * A failure message, set if the replica has ever crashed, cannot start or is unhealthy. Unlike `problem`, it stays
   * set after the replica recovers from a crash.
   */
  readonly failure: string | undefined;
  /**
   * In state `ready`, the time at which the replica became ready. In state `running`, the time after which it counts as
   * unhealthy unless it has become ready.
   */
  readonly atMs: number;
}

export interface Census {
  /**
   * The desired number of replicas. For a DaemonSet, it is undefined until the DaemonSet's status reflects its current
   * spec.
   */
  readonly desired: number | undefined;
  /** The replicas of the current revision. */
  readonly replicas: readonly Replica[];
  /** Pods that are still running but are being replaced: they belong to another revision or are terminating. */
  readonly leaving: readonly Pod[];
  readonly completed: number;
  /** True if one of the service's current Jobs has the Failed condition and so will not retry. */
  readonly hasGivenUp: boolean;
  /**
   * The reason why the API server rejects the service's pods, for example Pod Security admission or a ResourceQuota.
   */
  readonly rejection: string | undefined;
}

export interface Sightings {
  readonly pods: readonly Pod[];
  readonly workloads: readonly Workload[];
  /** The `FailedCreate` Events of the service's workloads. */
  readonly events: readonly Event[];
  readonly nowMs: number;
}

/** Container waiting reasons that are a normal part of startup and do not indicate a problem. */
const startingReasons = ['ContainerCreating', 'PodInitializing', missingImageVolumes.reason];
/**
 * How long a replica that uses its image's HEALTHCHECK may take to become healthy. It is a fixed value because only the
 * node can read the check's real timings from the image.
 */
const imageHealthcheckSeconds = 300;
/**
 * A pod that is still terminating this long after the end of its grace period is assumed to be on an unreachable node.
 * The rollout then stops waiting for it.
 */
const overdueMs = 30_000;

export function countReplicas(subject: Subject, { pods, workloads, events, nowMs }: Sightings): Census {
  const { spec } = subject;
  const revision = hashReplicaRevision(subject);
  const isCurrent = ({ metadata }: Pod | Workload): boolean => metadata.labels?.[revisionLabel] === revision;
  const stays = (pod: Pod): boolean => isCurrent(pod) && !isTerminating(pod);
  const isOverdue = ({ metadata }: Pod): boolean => Date.parse(metadata.deletionTimestamp ?? '') + overdueMs < nowMs;
  const wanted = new Set(
    buildWorkloads(subject, { policy: {}, isPaused: false, tolerated: 0 }).map(({ metadata }) => metadata.name),
  );
  const current = workloads.filter((workload) => isCurrent(workload) && wanted.has(workload.metadata.name));
  const jobs = current.filter((workload): workload is Job => workload.kind === 'Job');
  // Ignore finished pods of a service that always restarts. Such pods were evicted, and their Deployment has already
  // replaced them.
  const replicas = pods.filter((pod) => stays(pod) && (canEndForGood(spec) || !isFinished(pod)));
  return {
    desired: isGlobal(spec) ? (canEndForGood(spec) ? wanted.size : scheduledOf(current[0])) : (spec.replicas ?? 1),
    replicas: replicas.map((pod) => describeReplica(pod, spec.task, nowMs)),
    leaving: pods.filter((pod) => !stays(pod) && !isFinished(pod) && !isOverdue(pod)),
    completed: jobs.reduce((sum, { status }) => sum + (status?.succeeded ?? 0), 0),
    hasGivenUp: jobs.some(({ status }) =>
      status?.conditions?.some((one) => one.type === 'Failed' && one.status === 'True'),
    ),
    rejection: current.map((workload) => rejectionOf(workload, events, replicas)).find(Boolean),
  };
}

export function haveAllStarted({ desired = Infinity, replicas }: Census): boolean {
  const started = replicas.filter(({ pod }) => {
    const { state, lastState } = pod.status?.containerStatuses?.[0] ?? {};
    const exit = state?.terminated ?? lastState?.terminated;
    return state?.running ?? (exit?.containerID && exit.reason !== 'StartError');
  });
  return started.length >= desired;
}

/** Returns the message of a replica that is not running because its `post_start` hook has failed. */
export function findHookFailure({ replicas }: Census): string | undefined {
  // With `max_attempts`, the failed pod remains beside that of the next attempt.
  const slotOf = ({ pod }: Replica) => pod.metadata.labels?.[slotLabel];
  const retried = new Set(replicas.filter(({ state }) => state !== 'exited').map(slotOf));
  return replicas
    .filter((replica) => replica.state !== 'exited' || !retried.has(slotOf(replica)))
    .flatMap(({ pod }) => pod.status?.containerStatuses ?? [])
    .map(({ state, lastState }) => (state?.waiting ? lastState : state)?.terminated?.message)
    .find((message) => failedPostStartHook.isIn(message));
}

export function lacksHealthcheck({ spec }: Subject, { replicas }: Census): boolean {
  return (
    spec.task.healthcheck?.test?.[0] === 'NONE' ||
    replicas.some(({ pod }) => findCondition(pod, imageHealthcheckCondition)?.status === 'False')
  );
}

function isReported({ metadata, status }: Workload): boolean {
  return status !== undefined && 'observedGeneration' in status && status.observedGeneration === metadata.generation;
}

function scheduledOf(workload: Workload | undefined): number | undefined {
  if (!workload?.status || !isReported(workload)) return undefined;
  return 'desiredNumberScheduled' in workload.status ? workload.status.desiredNumberScheduled : 0;
}

function rejectionOf(workload: Workload, events: readonly Event[], pods: readonly Pod[]): string | undefined {
  if (workload.kind === 'Deployment') {
    const condition = workload.status?.conditions?.find(
      ({ type, status }) => type === 'ReplicaFailure' && status === 'True',
    );
    return isReported(workload) ? condition?.message : undefined;
  }
  // DaemonSets and Jobs report rejected pods only through Events. Events remain after the cause is fixed, so ignore
  // them once the workload has run a pod.
  const hasRun = pods.length > 0 || (workload.kind === 'Job' && workload.status?.conditions?.length);
  return hasRun
    ? undefined
    : events.findLast(({ involvedObject }) => involvedObject.uid === workload.metadata.uid)?.message;
}

export function describeReplica(pod: Pod, task: Task, nowMs: number): Replica {
  const { phase, conditions = [], containerStatuses: [container] = [], message } = pod.status ?? {};
  const { running, waiting, terminated } = container?.state ?? {};
  const exit = terminated ?? container?.lastState?.terminated;
  const crash =
    exit && `${pod.metadata.name} exited with code ${exit.exitCode}${exit.message ? `: ${exit.message.trim()}` : ''}`;
  const replica = (state: Replica['state'], problem?: string, failure = problem ?? crash, atMs = 0): Replica => ({
    pod,
    state,
    problem,
    failure,
    atMs,
  });
  if (phase === 'Succeeded') return { ...replica('completed'), failure: undefined };
  if (phase === 'Failed' || terminated) return replica('exited', crash ?? message ?? `${pod.metadata.name} has failed`);
  if (!running) {
    if (waiting && !startingReasons.includes(waiting.reason ?? '')) {
      return replica('starting', crash ?? `${waiting.reason}: ${waiting.message ?? ''}`);
    }
    const unscheduled = conditions.find(({ type, status }) => type === 'PodScheduled' && status === 'False');
    // If the kubelet cannot mount a volume, it puts the reason in the ContainerCreating message and keeps retrying.
    // Report that as a problem but not as a failure, except where Swarm rejects the task.
    const unmounted = waiting?.reason === 'ContainerCreating' ? waiting.message || undefined : undefined;
    if (missingBindSource.isIn(unmounted)) return replica('starting', unmounted);
    return { ...replica('starting', unscheduled?.message ?? unmounted), failure: crash };
  }
  const startedMs = Date.parse(running.startedAt ?? '');
  const ready = findCondition(pod, 'Ready');
  const changedMs = Date.parse(ready?.lastTransitionTime ?? '');
  if (isReady(pod)) return replica('ready', undefined, crash, changedMs);
  const seconds = secondsToBecomeHealthy(task.healthcheck ?? {});
  // Add 2 s of slack, because timestamps are truncated to whole seconds and the last health check takes time to run.
  const dueMs = startedMs + (Math.max(seconds, usesImageHealthcheck(task) ? imageHealthcheckSeconds : 0) + 2) * 1000;
  return nowMs < dueMs || isPaused(pod) || findCondition(pod, healthcheckPendingCondition)?.status === 'True'
    ? replica('running', undefined, crash, dueMs)
    : replica('unhealthy', `${pod.metadata.name} is unhealthy`);
}
