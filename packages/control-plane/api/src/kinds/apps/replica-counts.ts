/** Replica counts in the status of workloads: no part is more than the whole. */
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

/** Each kind has some of them. */
type Counts = { readonly [Name in (typeof counts)[number]]?: number | undefined };

/** The count of name collisions must not go down or be dropped, because later names depend on it. */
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
