/** Computes the status of a StatefulSet from its pods. */
import { type Pod, type StatefulSet, type StatefulSetStatus, isReady, isTerminating } from '@flotilla/api';
import type { RevisionHistory } from '../revisions/revision-history.ts';
import { availableInMs } from '../pod/state.ts';
import { revisionOfPod } from './members.ts';

export interface StatusInput {
  readonly set: StatefulSet;
  readonly pods: readonly Pod[];
  readonly history: RevisionHistory;
  /** The name of the revision that the pods had before the current rolling update. */
  readonly currentRevision: string;
  readonly nowMs: number;
}

export function isRunningAndReady(pod: Pod): boolean {
  return pod.status?.phase === 'Running' && isReady(pod);
}

export function computeStatefulSetStatus({
  set,
  pods,
  history,
  currentRevision,
  nowMs,
}: StatusInput): StatefulSetStatus {
  const updateRevision = history.newest.metadata.name;
  const ready = pods.filter(isRunningAndReady);
  const available = ready.filter((pod) => availableInMs(pod, set.spec.minReadySeconds ?? 0, nowMs) === 0);
  const staying = pods.filter((pod) => !isTerminating(pod));
  const ofRevision = (revision: string): number => staying.filter((pod) => revisionOfPod(pod) === revision).length;
  const status = {
    observedGeneration: set.metadata.generation,
    replicas: pods.length,
    readyReplicas: ready.length,
    availableReplicas: available.length,
    currentReplicas: ofRevision(currentRevision),
    updatedReplicas: ofRevision(updateRevision),
    currentRevision,
    updateRevision,
    collisionCount: history.collisionCount,
    ...(set.status?.conditions && { conditions: set.status.conditions }),
  };
  const isComplete =
    set.spec.updateStrategy.type !== 'OnDelete' &&
    status.updatedReplicas === status.replicas &&
    status.readyReplicas === status.replicas &&
    status.replicas === (set.spec.replicas ?? 1);
  return isComplete ? { ...status, currentReplicas: status.updatedReplicas, currentRevision: updateRevision } : status;
}
