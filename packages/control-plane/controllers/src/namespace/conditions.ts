/**
 * Builds the status conditions that report the remaining content of a terminating namespace. The reasons and messages
 * are the same as in Kubernetes.
 */
import { type NamespaceCondition, deepEqual } from '@flotilla/api';
import { type Content, podsKey } from './content.ts';

/** For each condition type, the reason and message to use when there is no problem. */
const fine = {
  NamespaceDeletionDiscoveryFailure: ['ResourcesDiscovered', 'All resources successfully discovered'],
  NamespaceDeletionGroupVersionParsingFailure: ['ParsedGroupVersions', 'All legacy kube types successfully parsed'],
  NamespaceDeletionContentFailure: [
    'ContentDeleted',
    'All content successfully deleted, may be waiting on finalization',
  ],
  NamespaceContentRemaining: ['ContentRemoved', 'All content successfully removed'],
  NamespaceFinalizersRemaining: ['ContentHasNoFinalizers', 'All content-preserving finalizers finished'],
} as const;
type ConditionType = keyof typeof fine;
type Trouble = readonly [reason: string, message: string];

/**
 * Returns the namespace's conditions, updated for its remaining content. Returns the `known` array itself if nothing
 * has changed.
 */
export function contentConditions(
  known: readonly NamespaceCondition[],
  content: Content,
  now: string,
): readonly NamespaceCondition[] {
  // As in Kubernetes, the conditions list remaining objects only after all pods are gone. Until then, the objects
  // appear only in Flotilla's `DeletionBlocked` Event.
  const troubles = troublesOf(content.remaining.has(podsKey) ? { ...content, remaining: new Map() } : content);
  const wanted = (Object.keys(fine) as ConditionType[]).map((type) => {
    const trouble = troubles[type];
    const [reason, message] = trouble ?? fine[type];
    const status = trouble ? 'True' : 'False';
    const old = known.find((condition) => condition.type === type);
    return { type, status, reason, message, lastTransitionTime: old?.status === status ? old.lastTransitionTime : now };
  });
  const others = known.filter(({ type }) => !(type in fine));
  const merged = [...others, ...wanted];
  return deepEqual(merged, known) ? known : merged;
}

/** Returns the messages of all conditions that report a problem, joined into one string. */
export function troublesText(content: Content): string {
  return Object.values(troublesOf(content))
    .map(([, message]) => message)
    .join('. ');
}

function troublesOf({ remaining, staleVersions, failures }: Content): Partial<Record<ConditionType, Trouble>> {
  const counts = [...remaining].map(([word, objects]) => `${word} has ${objects.length} resource instances`);
  const finalizers = finalizerCounts(remaining);
  return {
    ...(staleVersions.length > 0 && {
      NamespaceDeletionDiscoveryFailure: [
        'DiscoveryFailed',
        `Discovery failed for some groups, ${staleVersions.length} failing: unable to retrieve the complete list of server APIs: ${staleVersions.join(', ')}`,
      ],
    }),
    ...(failures.length > 0 && {
      NamespaceDeletionContentFailure: [
        'ContentDeletionFailed',
        `Failed to delete all resource types, ${failures.length} remaining: ${[...failures].sort().join(', ')}`,
      ],
    }),
    ...(counts.length > 0 && {
      NamespaceContentRemaining: ['SomeResourcesRemain', `Some resources are remaining: ${counts.sort().join(', ')}`],
    }),
    ...(finalizers.length > 0 && {
      NamespaceFinalizersRemaining: [
        'SomeFinalizersRemain',
        `Some content in the namespace has finalizers remaining: ${finalizers.join(', ')}`,
      ],
    }),
  };
}

function finalizerCounts(remaining: Content['remaining']): readonly string[] {
  const counts = new Map<string, number>();
  for (const { metadata } of [...remaining.values()].flat()) {
    for (const finalizer of metadata.finalizers ?? []) counts.set(finalizer, (counts.get(finalizer) ?? 0) + 1);
  }
  return [...counts].map(([finalizer, count]) => `${finalizer} in ${count} resource instances`).sort();
}
