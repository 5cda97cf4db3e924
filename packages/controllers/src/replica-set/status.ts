/** The status of a ReplicaSet or ReplicationController, which follows from its pods. */
import {
  type Kind,
  type Pod,
  type ReplicaSetCondition,
  matchesLabels,
  requirementsOfMap,
  sameWhenStored,
  timestamp,
} from '@flotilla/api';
import { isNotFound } from '@flotilla/api-client';
import { messageOf } from '@flotilla/base';
import type { ControllerContext } from '../controller.ts';
import { availableInMs, isActive, isReady } from '../pod/state.ts';
import type { Replicated } from './replicas.ts';

export interface Availability {
  readonly replicas: number;
  readonly fullyLabeledReplicas: number;
  readonly readyReplicas: number;
  readonly availableReplicas: number;
  /** When the next pod becomes available by the mere passing of time, milliseconds. */
  readonly nextInMs: number | undefined;
}

export function availabilityOf({ spec }: Replicated, claimed: readonly Pod[], nowMs: number): Availability {
  const templateLabels = requirementsOfMap(spec.template?.metadata.labels);
  const active = claimed.filter(isActive);
  const waits = active.map((pod) => availableInMs(pod, spec.minReadySeconds ?? 0, nowMs));
  const pending = waits.filter((waitMs) => waitMs !== undefined && waitMs > 0) as number[];
  return {
    replicas: active.length,
    fullyLabeledReplicas: active.filter(({ metadata }) => matchesLabels(templateLabels, metadata.labels)).length,
    readyReplicas: active.filter(isReady).length,
    availableReplicas: waits.filter((waitMs) => waitMs === 0).length,
    nextInMs: pending.length === 0 ? undefined : Math.min(...pending),
  };
}

export interface Observed<T extends Replicated> {
  readonly type: Kind<T>;
  readonly owner: T;
  readonly availability: Availability;
  /** Why not all pods could be made or removed. */
  readonly failure: Error | undefined;
}

/** Writes the status if it changed, and returns the owner as it was written. After a conflict the caller must retry, because it has read an old owner. */
export async function writeStatus<T extends Replicated>(
  context: ControllerContext,
  observed: Observed<T>,
  signal: AbortSignal,
): Promise<T | undefined> {
  const { type, owner, availability } = observed;
  const { replicas, fullyLabeledReplicas, readyReplicas, availableReplicas } = availability;
  const counts = { replicas, fullyLabeledReplicas, readyReplicas, availableReplicas };
  const observedGeneration = owner.metadata.generation;
  const conditions = conditionsOf(observed, timestamp(context.clock.wallMs()));
  const status = { ...counts, observedGeneration, ...(conditions.length > 0 && { conditions }) };
  const reported = { ...owner, status };
  if (sameWhenStored(type, reported, owner)) return undefined;
  try {
    return await context.client.resource(type).updateStatus(reported, { signal });
  } catch (error) {
    if (!isNotFound(error)) throw error;
    return undefined;
  }
}

function conditionsOf<T extends Replicated>(
  { owner, availability, failure }: Observed<T>,
  now: string,
): readonly ReplicaSetCondition[] {
  const known = owner.status?.conditions ?? [];
  const others = known.filter(({ type }) => type !== 'ReplicaFailure');
  if (!failure) return others;
  const missing = (owner.spec.replicas ?? 1) - availability.replicas;
  const reason = missing < 0 ? 'FailedDelete' : 'FailedCreate';
  const old = known.find(({ type }) => type === 'ReplicaFailure');
  if (old?.reason === reason) return known;
  const condition = { type: 'ReplicaFailure', status: 'True', reason, message: messageOf(failure) };
  return [...others, { ...condition, lastTransitionTime: now }];
}
