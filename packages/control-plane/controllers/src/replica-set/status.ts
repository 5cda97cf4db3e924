/** Computes the status of a ReplicaSet or ReplicationController from its pods. */
import {
  type Pod,
  type ReplicaSet,
  type ReplicaSetCondition,
  isReady,
  isTerminating,
  matchesLabels,
  requirementsOfMap,
  timestamp,
} from '@flotilla/api';
import { errorMessageOf } from '@flotilla/base';
import { availableInMs, isActive } from '../pod/state.ts';
import type { Replicated } from './replicas.ts';

export interface Availability {
  readonly replicas: number;
  readonly fullyLabeledReplicas: number;
  readonly readyReplicas: number;
  readonly availableReplicas: number;
  /**
   * The number of terminating pods. Set only for ReplicaSets, because a ReplicationController's status has no such
   * field.
   */
  readonly terminatingReplicas?: number;
  /**
   * Milliseconds until the next ready pod reaches `minReadySeconds` and becomes available. Undefined if no pod is
   * waiting for that.
   */
  readonly nextInMs: number | undefined;
}

export function computeAvailability({ kind, spec }: Replicated, claimed: readonly Pod[], nowMs: number): Availability {
  const templateLabels = requirementsOfMap(spec.template?.metadata.labels);
  const active = claimed.filter(isActive);
  const waits = active.map((pod) => availableInMs(pod, spec.minReadySeconds ?? 0, nowMs));
  const pending = waits.filter((waitMs) => waitMs !== undefined && waitMs > 0) as number[];
  return {
    replicas: active.length,
    fullyLabeledReplicas: active.filter(({ metadata }) => matchesLabels(templateLabels, metadata.labels)).length,
    readyReplicas: active.filter(isReady).length,
    availableReplicas: waits.filter((waitMs) => waitMs === 0).length,
    ...(kind === 'ReplicaSet' && { terminatingReplicas: claimed.filter(isTerminating).length }),
    nextInMs: pending.length === 0 ? undefined : Math.min(...pending),
  };
}

export interface Observed {
  readonly owner: Replicated;
  readonly availability: Availability;
  /** The error from creating or deleting pods, if any. It becomes the ReplicaFailure condition. */
  readonly failure: Error | undefined;
}

export function computeReplicaSetStatus(observed: Observed, nowMs: number): ReplicaSet['status'] {
  const { nextInMs: _, ...counts } = observed.availability;
  const observedGeneration = observed.owner.metadata.generation;
  const conditions = conditionsOf(observed, timestamp(nowMs));
  return { ...counts, observedGeneration, ...(conditions.length > 0 && { conditions }) };
}

function conditionsOf({ owner, availability, failure }: Observed, now: string): readonly ReplicaSetCondition[] {
  const known = owner.status?.conditions ?? [];
  const others = known.filter(({ type }) => type !== 'ReplicaFailure');
  if (!failure) return others;
  const missing = (owner.spec.replicas ?? 1) - availability.replicas;
  const reason = missing < 0 ? 'FailedDelete' : 'FailedCreate';
  const old = known.find(({ type }) => type === 'ReplicaFailure');
  if (old?.reason === reason) return known;
  const condition = { type: 'ReplicaFailure', status: 'True', reason, message: errorMessageOf(failure) };
  return [...others, { ...condition, lastTransitionTime: now }];
}
