/**
 * Validates and prints the replica counts in the status of workloads. No count may be negative, and no partial count may
 * exceed `status.replicas`.
 */
import { integerColumn } from '../../columns.ts';
import type { ReplicaSet, ReplicationController } from '../../object.ts';
import { type FieldError, invalidField } from '../../field-error.ts';
import { nonNegative } from '../../validation/checks.ts';

const counts = [
  'replicas',
  'fullyLabeledReplicas',
  'currentReplicas',
  'updatedReplicas',
  'readyReplicas',
  'availableReplicas',
  'unavailableReplicas',
  'terminatingReplicas',
  'observedGeneration',
  'collisionCount',
] as const;
const parts = [
  'fullyLabeledReplicas',
  'updatedReplicas',
  'readyReplicas',
  'currentReplicas',
  'availableReplicas',
] as const;

/** The counters in a workload's status. Each kind of workload has only some of these fields. */
type Counts = { readonly [Name in (typeof counts)[number]]?: number | undefined };

/**
 * Checks that `status.collisionCount` is not decreased or removed, because the names that the controller generates
 * depend on it.
 */
export function collisionErrors(status: Counts, old: Counts): readonly FieldError[] {
  const [{ collisionCount: now }, { collisionCount: before }] = [status, old];
  return before !== undefined && (now ?? -1) < before
    ? [invalidField('status.collisionCount', now ?? 0, 'cannot be decremented')]
    : [];
}

export function replicaCountErrors(status: Counts = {}, old: Counts = {}): readonly FieldError[] {
  const { replicas = 0, readyReplicas = 0, availableReplicas = 0 } = status;
  return [
    ...counts.flatMap((key) => nonNegative(`status.${key}`, status[key])),
    ...parts.flatMap((key) =>
      (status[key] ?? replicas) > replicas
        ? [invalidField(`status.${key}`, status[key], 'cannot be greater than status.replicas')]
        : [],
    ),
    ...(availableReplicas > readyReplicas
      ? [invalidField('status.availableReplicas', availableReplicas, 'cannot be greater than readyReplicas')]
      : []),
    ...collisionErrors(status, old),
  ];
}

export const replicaCountColumns = <T extends ReplicaSet | ReplicationController>() => [
  integerColumn<T>({ name: 'Desired', description: 'The desired number of pods.' }, (one) => one.spec.replicas ?? 0),
  integerColumn<T>({ name: 'Current', description: 'The current number of pods.' }, (one) => one.status?.replicas ?? 0),
  integerColumn<T>(
    { name: 'Ready', description: 'The number of ready pods.' },
    (one) => one.status?.readyReplicas ?? 0,
  ),
];
