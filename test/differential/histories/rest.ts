/**
 * Decides whether the objects of one history have settled, which means that the controllers, the scheduler and the
 * nodes have no work left for them.
 */
import {
  type DaemonSet,
  type Deployment,
  type Job,
  type KubeObject,
  type Namespace,
  type PersistentVolume,
  type PersistentVolumeClaim,
  type Pod,
  type PodDisruptionBudget,
  type ReplicaSet,
  type ResourceQuota,
  type Service,
  type StatefulSet,
  deepEqual,
  isControlledBy,
  isFinished,
  isTerminating,
} from '@flotilla/api';
import { isAnnotated, isPod, neverGone, neverReady } from './steps.ts';

type Conditioned = { readonly status?: { readonly conditions?: readonly Condition[] | undefined } | undefined };
type Condition = { readonly type: string; readonly status: string };

const has = ({ status }: Conditioned, type: string, state = 'True'): boolean =>
  status?.conditions?.some((one) => one.type === type && one.status === state) === true;
const isActive = (pod: Pod): boolean => !isFinished(pod) && !isTerminating(pod);
const isReady = (pod: Pod): boolean => has(pod, 'Ready');

interface RestContext {
  readonly all: readonly KubeObject[];
  /** The pods that the object controls. */
  readonly owned: readonly Pod[];
  /** True if some pod is unready or terminating, which can block a rollout permanently. */
  readonly isBlocked: boolean;
}

function isObserved({ metadata, status }: Deployment | ReplicaSet | StatefulSet | DaemonSet): boolean {
  return status?.observedGeneration === metadata.generation;
}

function replicaSetRests(set: ReplicaSet, { owned }: RestContext): boolean {
  const active = owned.filter(isActive);
  const { replicas, availableReplicas = 0 } = set.status ?? {};
  const isCounted = replicas === active.length && availableReplicas === active.filter(isReady).length;
  return isObserved(set) && isCounted && (replicas === set.spec.replicas) !== has(set, 'ReplicaFailure');
}

const conditions: Readonly<Record<string, (object: never, context: RestContext) => boolean>> = {
  Namespace: (_: Namespace, { all }) =>
    ['ServiceAccount', 'ConfigMap'].every((one) => all.some(({ kind }) => kind === one)),
  Pod(pod: Pod) {
    if (pod.spec.nodeName === undefined) return has(pod, 'PodScheduled', 'False') && !pod.status?.nominatedNodeName;
    return isFinished(pod) || isReady(pod) || isAnnotated(pod, neverReady);
  },
  ReplicaSet: replicaSetRests,
  ReplicationController: replicaSetRests,
  Deployment(deployment: Deployment, { all, isBlocked }) {
    const sets = all.filter((one): one is ReplicaSet => isControlledBy(one, deployment));
    const { replicas = 0, updatedReplicas = 0, availableReplicas = 0 } = deployment.status ?? {};
    const isCounted = replicas === sets.reduce((sum, { status }) => sum + (status?.replicas ?? 0), 0);
    const isComplete = [replicas, updatedReplicas, availableReplicas].every((n) => n === deployment.spec.replicas);
    const { paused, progressDeadlineSeconds } = deployment.spec;
    const isTimed = progressDeadlineSeconds !== 600 && has(deployment, 'Progressing');
    const mayStall = (isBlocked || paused === true) && !isTimed;
    return isObserved(deployment) && isCounted && (isComplete || mayStall);
  },
  StatefulSet(set: StatefulSet, { owned, isBlocked }) {
    const { replicas, availableReplicas } = set.status ?? {};
    return isObserved(set) && replicas === owned.length && (isBlocked || availableReplicas === set.spec.replicas);
  },
  DaemonSet(set: DaemonSet, { owned, isBlocked }) {
    const isComplete = !set.status?.numberUnavailable && set.status?.desiredNumberScheduled === owned.length;
    return isObserved(set) && !owned.some(isFinished) && (isBlocked || isComplete);
  },
  Job(job: Job, { owned }) {
    const { parallelism = 1, completions, suspend, ttlSecondsAfterFinished } = job.spec;
    if (has(job, 'Complete') || has(job, 'Failed')) return ttlSecondsAfterFinished === undefined;
    if (job.spec.activeDeadlineSeconds !== undefined) return false;
    const { active = 0, ready, succeeded = 0, failedIndexes, uncountedTerminatedPods = {} } = job.status ?? {};
    const running = owned.filter(isActive);
    const isCounted = active === running.length && ready === running.filter(isReady).length;
    if (!isCounted || Object.values(uncountedTerminatedPods).flat().length > 0) return false;
    if (suspend === true) return active === 0 && has(job, 'Suspended');
    if (completions === undefined && succeeded > 0) return active > 0;
    const open = (completions ?? Infinity) - succeeded - (failedIndexes?.match(/\d+/g)?.length ?? 0);
    return open > 0 && active === Math.min(parallelism, open);
  },
  Service: ({ metadata, spec }: Service, { all }) =>
    spec.selector === undefined ||
    spec.type === 'ExternalName' ||
    all.some((one) => one.kind === 'Endpoints' && one.metadata.name === metadata.name),
  PodDisruptionBudget: ({ status }: PodDisruptionBudget) => status?.conditions !== undefined,
  ResourceQuota: ({ spec, status }: ResourceQuota) => deepEqual(spec.hard, status?.hard),
  PersistentVolume: ({ status }: PersistentVolume) => status?.phase !== 'Pending',
  PersistentVolumeClaim: ({ spec, status }: PersistentVolumeClaim) => !spec.volumeName || status?.phase !== 'Pending',
};

/**
 * Returns true if an object that is being deleted may legitimately remain. A deletion can wait for a pod that never
 * terminates, and the deletion of a claim or volume waits while it is in use.
 */
function mayLinger(object: KubeObject, all: readonly KubeObject[]): boolean {
  if (isPod(object)) return isAnnotated(object, neverGone);
  if (object.kind === 'PersistentVolume') return (object as PersistentVolume).status?.phase === 'Bound';
  const pods = all.filter(isPod);
  if (object.kind === 'PersistentVolumeClaim') return pods.some(({ spec }) => spec.nodeName !== undefined);
  return pods.some(isTerminating);
}

/** Returns an object that has not settled yet, or undefined if all objects have settled. */
export function restless(all: readonly KubeObject[]): KubeObject | undefined {
  const isDeleted = (kind: string): boolean =>
    all.some((one) => one.kind === kind && one.metadata.deletionTimestamp !== undefined);
  // A terminating namespace with a terminating pod counts as settled. A pod that never terminates keeps the workloads
  // of a deleted namespace alive, and they cannot create replacement pods there.
  if (isDeleted('Namespace') && isDeleted('Pod')) return undefined;
  const pods = all.filter(isPod);
  const isBlocked = pods.some((pod) => isTerminating(pod) || (isActive(pod) && !isReady(pod)));
  const uids = new Set(all.map(({ metadata }) => metadata.uid));
  return all.find((object) => {
    const { deletionTimestamp, ownerReferences = [] } = object.metadata;
    if (deletionTimestamp !== undefined) return !mayLinger(object, all);
    if (ownerReferences.some(({ uid }) => !uids.has(uid))) return true;
    const owned = pods.filter((pod) => isControlledBy(pod, object));
    return conditions[object.kind]?.(object as never, { all, owned, isBlocked }) === false;
  });
}
