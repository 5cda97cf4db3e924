/** The state of a service's replicas, from its pods and workloads. */
import {
  type Event,
  type Job,
  type Pod,
  findCondition,
  isFinished,
  isReady,
  isTerminating,
  missingImageVolumes,
  secondsToBecomeHealthy,
} from '@flotilla/api';
import { revisionLabel } from '../stack-service/names.ts';
import type { Task } from '../stack-service/stack-service.ts';
import { hashReplicaRevision, usesImageHealthcheck } from './pod-template.ts';
import { type Subject, canEndForGood, isGlobal } from './subject.ts';
import { type Workload, buildWorkloads } from './workloads.ts';

export interface Replica {
  readonly pod: Pod;
  readonly state: 'starting' | 'running' | 'unhealthy' | 'ready' | 'completed' | 'exited';
  /** Why it does not run, or is unhealthy. */
  readonly problem: string | undefined;
  /** Set if it has ever crashed, can't start or is unhealthy. */
  readonly failure: string | undefined;
  /** For `ready`: since when. For `running`: when it will count as unhealthy. */
  readonly atMs: number;
}

export interface Census {
  /** Undefined until the workload has reported on its current spec. */
  readonly desired: number | undefined;
  /** The replicas of the current revision. */
  readonly replicas: readonly Replica[];
  /** Pods that have not ended, and are of another revision or terminating. */
  readonly leaving: readonly Pod[];
  readonly completed: number;
  /** Whether a Job has given up. */
  readonly hasGivenUp: boolean;
  /** Why the cluster does not take the pods, such as Pod Security or a quota. */
  readonly rejection: string | undefined;
}

export interface Sightings {
  readonly pods: readonly Pod[];
  readonly workloads: readonly Workload[];
  /** `FailedCreate` events of the workloads. */
  readonly events: readonly Event[];
  readonly nowMs: number;
}

/** Waiting reasons that are normal on the way to running. */
const startingReasons = ['ContainerCreating', 'PodInitializing', missingImageVolumes.reason];
/** Only the node knows the timings of an image's HEALTHCHECK. */
const imageHealthcheckSeconds = 300;
/** A pod that is still there this long after its grace period is on a node that does not answer. */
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
  // The finished pods of a Deployment were evicted, and have been replaced.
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
  // The other kinds only leave events, which outlast their cause.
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
    // A kubelet says why it can't mount a volume, and goes on trying.
    const unmounted = waiting?.reason === 'ContainerCreating' ? waiting.message || undefined : undefined;
    return { ...replica('starting', unscheduled?.message ?? unmounted), failure: crash };
  }
  const startedMs = Date.parse(running.startedAt ?? '');
  const ready = findCondition(pod, 'Ready');
  const changedMs = Date.parse(ready?.lastTransitionTime ?? '');
  if (isReady(pod)) return replica('ready', undefined, crash, changedMs);
  const seconds = secondsToBecomeHealthy(task.healthcheck ?? {});
  // Timestamps are cut to whole seconds, and the last check takes a moment.
  const dueMs = startedMs + (Math.max(seconds, usesImageHealthcheck(task) ? imageHealthcheckSeconds : 0) + 2) * 1000;
  return nowMs < dueMs
    ? replica('running', undefined, crash, dueMs)
    : replica('unhealthy', `${pod.metadata.name} is unhealthy`);
}
