/** The resource claims that a pod uses: those that it names, and those that were made for it alone. */
import { type Pod, isControlledBy, namedObjects, resourceClaims, type resourceV1 } from '@flotilla/api';
import type { Caches, Index } from '../caches/caches.ts';

export type ResourceClaim = resourceV1.ResourceClaim;

/** Pods by `namespace/name` of the resource claims that their spec or their status names. */
export const byResourceClaim: Index<Pod> = {
  name: 'resource claim',
  valuesOf(pod) {
    if (!pod.spec.resourceClaims && !pod.status?.extendedResourceClaimStatus) return [];
    return Array.from(namedObjects(pod).resourceClaims, (name) => `${pod.metadata.namespace}/${name}`);
  },
};

/** A claim that only the status names counts only while the pod owns it: somebody else may have taken the name. */
export function findResourceClaims(caches: Caches, pod: Pod): readonly ResourceClaim[] {
  const isInSpec = ({ metadata }: ResourceClaim): boolean =>
    pod.spec.resourceClaims?.some(({ resourceClaimName }) => resourceClaimName === metadata.name) === true;
  return byResourceClaim
    .valuesOf(pod)
    .flatMap((key) => caches.of(resourceClaims).get(key) ?? [])
    .filter((claim) => isInSpec(claim) || isControlledBy(claim, pod));
}
