/** Finds the ResourceClaims that a pod uses: those that its spec names, and those that were generated for the pod. */
import { type Pod, isControlledBy, namedObjects, resourceClaims, type resourceV1 } from '@flotilla/api';
import type { Caches, Index } from '../caches/caches.ts';

export type ResourceClaim = resourceV1.ResourceClaim;

/** Indexes pods by the `namespace/name` of each ResourceClaim that their spec or status names. */
export const byResourceClaim: Index<Pod> = {
  name: 'resource claim',
  valuesOf(pod) {
    if (!pod.spec.resourceClaims && !pod.status?.extendedResourceClaimStatus) return [];
    return Array.from(namedObjects(pod).resourceClaims, (name) => `${pod.metadata.namespace}/${name}`);
  },
};

/**
 * Returns the cached ResourceClaims that the pod uses. A claim that is named only in the pod's status is included only
 * if the pod controls it, because an unrelated claim may have been created with the same name.
 */
export function findResourceClaims(caches: Caches, pod: Pod): readonly ResourceClaim[] {
  const isInSpec = ({ metadata }: ResourceClaim): boolean =>
    pod.spec.resourceClaims?.some(({ resourceClaimName }) => resourceClaimName === metadata.name) === true;
  return byResourceClaim
    .valuesOf(pod)
    .flatMap((key) => caches.of(resourceClaims).get(key) ?? [])
    .filter((claim) => isInSpec(claim) || isControlledBy(claim, pod));
}
