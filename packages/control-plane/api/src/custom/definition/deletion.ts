/**
 * The deletion of a definition: its objects are deleted first, and a finalizer keeps the definition until they are
 * gone.
 */
import type { CustomResourceDefinition } from '../../object.ts';
import { findDefinitionCondition, withCondition } from './conditions.ts';

/** The finalizer that keeps a CustomResourceDefinition until all its custom resources are deleted. */
export const cleanupFinalizer = 'customresourcecleanup.apiextensions.k8s.io';

const steps = {
  InstanceDeletionPending: [
    'True',
    'CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon',
  ],
  InstanceDeletionInProgress: ['True', 'CustomResource deletion is in progress'],
  InstanceDeletionCompleted: ['False', 'removed all instances'],
  NeverEstablished: ['False', 'resource was never established'],
} as const;

/** Sets the `Terminating` condition for one step of a CustomResourceDefinition's deletion. */
export function atDeletionStep(
  definition: CustomResourceDefinition,
  reason: keyof typeof steps,
  now: string,
): CustomResourceDefinition {
  const [status, message] = steps[reason];
  const { conditions = [], storedVersions = [], acceptedNames = { plural: '', kind: '' } } = definition.status ?? {};
  const before = { ...definition.status, conditions, storedVersions, acceptedNames };
  return { ...definition, status: withCondition(before, { type: 'Terminating', status, reason, message }, now) };
}

/** The definition after its first delete: with the finalizer, and the condition `Terminating`. */
export function markedForDeletion(definition: CustomResourceDefinition, now: string): CustomResourceDefinition {
  const { finalizers = [] } = definition.metadata;
  if (findDefinitionCondition(definition, 'Terminating') && finalizers.includes(cleanupFinalizer)) return definition;
  const metadata = { ...definition.metadata, finalizers: [...new Set([...finalizers, cleanupFinalizer])] };
  return atDeletionStep({ ...definition, metadata }, 'InstanceDeletionPending', now);
}

export function withoutCleanup(definition: CustomResourceDefinition): CustomResourceDefinition {
  const finalizers = (definition.metadata.finalizers ?? []).filter((name) => name !== cleanupFinalizer);
  return { ...definition, metadata: { ...definition.metadata, finalizers } };
}
