/** Resolves the ResourceClaims that a pod names. */
import { type Pod, isControlledBy, isTerminating, type resourceV1 as v1 } from '@flotilla/api';

export interface PodClaim {
  /** The name under which the pod knows the claim. */
  readonly name: string;
  /** The claim's `namespace/name`. */
  readonly key: string;
  readonly claim: v1.ResourceClaim;
}

/** Returns the `namespace/name` of each claim that a pod's spec or status names. */
export function claimKeysOf({ metadata, spec, status }: Pod): readonly string[] {
  if (!spec.resourceClaims && !status?.extendedResourceClaimStatus) return [];
  return [
    ...(spec.resourceClaims ?? []),
    ...(status?.resourceClaimStatuses ?? []),
    status?.extendedResourceClaimStatus,
  ].flatMap((one) => (one?.resourceClaimName ? `${metadata.namespace}/${one.resourceClaimName}` : []));
}

/** Returns the distinct claims in a pod's `resourceClaims`, or a message if one of them can't be used yet. */
export function resolveClaims(
  pod: Pod,
  get: (key: string) => v1.ResourceClaim | undefined,
): readonly PodClaim[] | string {
  const found = new Map<string, PodClaim>();
  const generated = new Map(pod.status?.resourceClaimStatuses?.map((one) => [one.name, one]));
  for (const { name, resourceClaimName, resourceClaimTemplateName } of pod.spec.resourceClaims ?? []) {
    if (resourceClaimName === undefined && !generated.has(name)) {
      return `the pod's claim ${name} has not been generated: check that ResourceClaimTemplate "${pod.metadata.namespace}/${resourceClaimTemplateName}" exists`;
    }
    const claimName = resourceClaimName ?? generated.get(name)?.resourceClaimName;
    // A status without a claim's name means that the pod needs no claim.
    if (claimName === undefined) continue;
    const key = `${pod.metadata.namespace}/${claimName}`;
    const claim = get(key);
    if (!claim) return `could not find ResourceClaim "${key}"`;
    if (isTerminating(claim)) return `resourceclaim "${claimName}" is being deleted`;
    if (resourceClaimName === undefined && !isControlledBy(claim, pod)) {
      return `ResourceClaim ${key} was not created for pod ${pod.metadata.namespace}/${pod.metadata.name} (pod is not owner)`;
    }
    found.set(key, { name, key, claim });
  }
  return [...found.values()];
}
