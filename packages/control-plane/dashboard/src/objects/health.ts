/**
 * Assesses the health of an object for display: a short status text, and the reason if the object is pending, failing
 * or blocked.
 */
import type { ContainerStatus, Job, KubeObject, Node, Pod } from '@flotilla/api';
import { isReady } from '@flotilla/api/conditions';
import { serviceProblem } from '@flotilla/api/urls';
import { isKind } from './kinds.ts';

export interface Health {
  readonly tone: 'good' | 'waiting' | 'bad' | 'done';
  /** The short status text, such as `Running` or `2/3 ready`. Empty for an object that has no status. */
  readonly word: string;
  /** The reason, when the object needs attention. */
  readonly why?: string | undefined;
}

export interface Condition {
  readonly type?: string | undefined;
  readonly status?: string | undefined;
  readonly reason?: string | undefined;
  readonly message?: string | undefined;
}

export function conditionsOf(object: KubeObject): readonly Condition[] {
  // The value is checked before use, because the status of a custom resource can have any shape.
  const conditions = (object as { status?: { conditions?: unknown } }).status?.conditions;
  return Array.isArray(conditions) ? (conditions as Condition[]).filter(Boolean) : [];
}

function conditionOf(object: KubeObject, type: string, status: 'True' | 'False'): Condition | undefined {
  return conditionsOf(object).find((one) => one.type === type && one.status === status);
}

const failing = ({ reason, message }: Condition): Health => ({
  tone: 'bad',
  word: reason ?? 'Failed',
  why: message ?? reason,
});

export function assessHealth(object: KubeObject): Health {
  if (object.metadata.deletionTimestamp) return { tone: 'waiting', word: 'Terminating', why: whyItStays(object) };
  if (isKind(object, 'Pod')) return podHealth(object);
  if (isKind(object, 'Node')) return nodeHealth(object);
  if (isKind(object, 'Job')) return jobHealth(object);
  if (isKind(object, 'CronJob'))
    return { tone: 'done', word: object.spec.suspend ? 'Suspended' : (object.spec.schedule ?? '') };
  if (isKind(object, 'DaemonSet')) {
    return replicaHealth(object, { ready: object.status?.numberReady, wanted: object.status?.desiredNumberScheduled });
  }
  if (isKind(object, 'Deployment', 'StatefulSet', 'ReplicaSet')) {
    return replicaHealth(object, { ready: object.status?.readyReplicas, wanted: object.spec.replicas });
  }
  const unserved = isKind(object, 'Service') && serviceProblem(object);
  return unserved ? { tone: 'bad', word: 'Not served', why: unserved } : conventionalHealth(object);
}

const phases = [
  { tone: 'good', pattern: /^(Active|Available|Bound|Ready|Running)$/ },
  { tone: 'waiting', pattern: /^(Pending|Starting|Waiting)$/ },
  { tone: 'bad', pattern: /^(Failed|Lost|Unhealthy)$/ },
] as const;

/**
 * Assesses an object of a kind that has no special handling, from its Ready, Available or Established condition, or
 * else from its phase.
 */
function conventionalHealth(object: KubeObject): Health {
  const main = conditionsOf(object).find(({ type = '' }) => ['Ready', 'Available', 'Established'].includes(type));
  if (main)
    return main.status === 'True'
      ? { tone: 'good', word: main.type ?? '' }
      : { ...failing(main), word: `Not ${main.type?.toLowerCase()}` };
  const { phase = '', message } = (object as { status?: { phase?: string; message?: string } }).status ?? {};
  return { tone: phases.find(({ pattern }) => pattern.test(phase))?.tone ?? 'done', word: phase, why: message };
}

function whyItStays(object: KubeObject): string | undefined {
  const { finalizers = [] } = object.metadata;
  if (finalizers.length > 0) return `Waiting for finalizers: ${finalizers.join(', ')}`;
  if (!isKind(object, 'Namespace')) return undefined;
  const obstacles = conditionsOf(object).filter(({ status }) => status === 'True');
  return obstacles.map(({ message }) => message).join('. ') || undefined;
}

/** The container waiting reasons that occur in every normal start and do not indicate a problem. */
const usualWaits = new Set(['ContainerCreating', 'PodInitializing']);

function podHealth(pod: Pod): Health {
  const { phase = 'Pending', reason, message, initContainerStatuses = [], containerStatuses = [] } = pod.status ?? {};
  if (phase === 'Succeeded') return { tone: 'done', word: 'Completed' };
  if (phase === 'Failed' && reason) return failing({ reason, message });
  const unplaced = conditionOf(pod, 'PodScheduled', 'False');
  if (unplaced && !pod.spec.nodeName) return { ...failing(unplaced), tone: 'waiting' };
  for (const { name, state, lastState } of [...initContainerStatuses, ...containerStatuses]) {
    const { waiting, terminated } = state ?? {};
    // Show how the container exited, because the kubelet's CrashLoopBackOff message mentions only the backoff.
    if (waiting?.reason === 'CrashLoopBackOff' && lastState?.terminated)
      return failing({ ...waiting, message: `${howItEnded(name, lastState.terminated)}; waiting to restart` });
    if (waiting?.reason && !usualWaits.has(waiting.reason)) return failing(waiting);
    if (terminated?.exitCode) return failing({ ...terminated, message: howItEnded(name, terminated) });
  }
  if (phase === 'Failed') return failing({ message });
  if (isReady(pod)) return { tone: 'good', word: 'Running' };
  return {
    tone: 'waiting',
    word: phase === 'Running' ? 'Not ready' : phase,
    why: conditionOf(pod, 'Ready', 'False')?.message,
  };
}

/**
 * Returns true if the pod is running. Returns false if it is pending or finished, or has a container that is waiting to
 * be restarted.
 */
export function isPodRunning({ status }: Pod): boolean {
  const states = status?.containerStatuses?.map(({ state }) => state) ?? [];
  return status?.phase === 'Running' && states.some((one) => one?.running) && !states.some((one) => one?.waiting);
}

export function containerHealth(status: ContainerStatus | undefined): Health {
  const { name = '', state, lastState, ready, restartCount } = status ?? {};
  const { running, waiting, terminated } = state ?? {};
  const why = lastState?.terminated && `${howItEnded(name, lastState.terminated)}; restarts: ${restartCount}`;
  if (running) return ready ? { tone: 'good', word: 'Running', why } : { tone: 'waiting', word: 'Not ready', why };
  if (terminated)
    return terminated.exitCode
      ? failing({ ...terminated, message: howItEnded(name, terminated) })
      : { tone: 'done', word: 'Completed' };
  if (waiting?.reason && !usualWaits.has(waiting.reason))
    return failing({ ...waiting, message: why ?? waiting.message });
  return { tone: 'waiting', word: waiting?.reason ?? 'Waiting' };
}

function howItEnded(
  container: string,
  { exitCode, reason }: Condition & { readonly exitCode?: number | undefined },
): string {
  return `Container ${container} exited with code ${exitCode ?? 0}${reason ? ` (${reason})` : ''}`;
}

function nodeHealth(node: Node): Health {
  // For every condition except Ready, the status True means a problem.
  const trouble = conditionsOf(node).find(({ type, status }) => (type === 'Ready') !== (status === 'True'));
  if (trouble) return { ...failing(trouble), word: trouble.type === 'Ready' ? 'Not ready' : (trouble.type ?? '') };
  if (!isReady(node)) return { tone: 'waiting', word: 'Unknown' };
  return node.spec?.unschedulable ? { tone: 'waiting', word: 'Cordoned' } : { tone: 'good', word: 'Ready' };
}

function jobHealth(job: Job): Health {
  const failed = conditionOf(job, 'Failed', 'True');
  if (failed) return failing(failed);
  if (conditionOf(job, 'Complete', 'True')) return { tone: 'done', word: 'Complete' };
  if (job.spec.suspend) return { tone: 'done', word: 'Suspended' };
  const { succeeded = 0, active = 0, ready = 0, failed: failures = 0 } = job.status ?? {};
  // Without a ready pod, it is starting, or waits for an image or a node, or for its next attempt.
  const isStuck = ready === 0 && active + failures > 0;
  return { tone: isStuck ? 'waiting' : 'good', word: `${succeeded}/${job.spec.completions ?? 1} done` };
}

function replicaHealth(
  workload: KubeObject,
  { ready = 0, wanted = 0 }: Record<'ready' | 'wanted', number | undefined>,
): Health {
  const word = `${ready}/${wanted} ready`;
  const blocked = conditionOf(workload, 'ReplicaFailure', 'True') ?? conditionOf(workload, 'Progressing', 'False');
  return blocked ? { ...failing(blocked), word } : { tone: ready >= wanted ? 'good' : 'waiting', word };
}
