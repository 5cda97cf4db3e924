/**
 * The steps of deleting a CustomResourceDefinition. Its custom resources are deleted first, and a finalizer keeps the
 * CRD until none of them remains.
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

/**
 * Returns the CRD as it is stored after the first delete request: with the cleanup finalizer and the `Terminating`
 * condition.
 */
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
