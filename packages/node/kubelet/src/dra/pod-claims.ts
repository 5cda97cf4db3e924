/** Finds the ResourceClaims of a pod, checks that the pod may use them, and says which requests a container uses. */
import { type Container, type Pod, isControlledBy, resourceClaims, type resourceV1 } from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { OperatingError, errorMessageOf } from '@flotilla/base';

/** The part of a ResourceClaim that a container uses. */
export interface ClaimUse {
  readonly claimName: string;
  /** One of the claim's requests. Default: all of them. */
  readonly request: string | undefined;
}

export function claimFailure(message: string): OperatingError {
  return new OperatingError('DRA_FAILED', message);
}

/**
 * Returns the name of the ResourceClaim behind an entry of `spec.resourceClaims`. Returns undefined if none has been
 * generated from the entry's template.
 */
export function resolveClaimName({ spec, status }: Pod, entry: string): string | undefined {
  const isEntry = ({ name }: { readonly name: string }): boolean => name === entry;
  return (
    spec.resourceClaims?.find(isEntry)?.resourceClaimName ??
    status?.resourceClaimStatuses?.find(isEntry)?.resourceClaimName
  );
}

/**
 * Returns the names of a pod's ResourceClaims, including the one that the scheduler has made for extended resources.
 * @throws OperatingError `DRA_FAILED` if a claim is still to be generated from its template
 */
export function listClaimNames(pod: Pod): readonly string[] {
  const names = (pod.spec.resourceClaims ?? []).map(({ name, resourceClaimName }) => {
    // A status without a claim's name means that the pod needs no claim.
    if (resourceClaimName !== undefined || pod.status?.resourceClaimStatuses?.some((one) => one.name === name))
      return resolveClaimName(pod, name);
    throw claimFailure(`pod "${pod.metadata.namespace}/${pod.metadata.name}": ResourceClaim not created yet`);
  });
  const extended = pod.status?.extendedResourceClaimStatus?.resourceClaimName;
  return [...new Set([...names, extended].filter((name) => name !== undefined))];
}

export function listClaimUses(pod: Pod, { name: container, resources }: Container): readonly ClaimUse[] {
  const named = (resources?.claims ?? []).flatMap(({ name, request }) => {
    const claimName = resolveClaimName(pod, name);
    return claimName === undefined ? [] : [{ claimName, request }];
  });
  const extended = pod.status?.extendedResourceClaimStatus;
  if (!extended) return named;
  const mappings = extended.requestMappings.filter(({ containerName }) => containerName === container);
  return [...named, ...mappings.map((one) => ({ claimName: extended.resourceClaimName, request: one.requestName }))];
}

/**
 * Reads one of a pod's ResourceClaims from the API server.
 * @throws OperatingError `DRA_FAILED` unless the claim is allocated, and reserved for the pod
 */
export async function readReservedClaim(
  client: ApiClient,
  { pod, name }: { readonly pod: Pod; readonly name: string },
  signal: AbortSignal,
): Promise<resourceV1.ResourceClaim> {
  const { namespace = '', name: podName, uid } = pod.metadata;
  const claim = await client
    .resource(resourceClaims)
    .get({ namespace, name }, { signal })
    .catch((error: unknown) => {
      throw claimFailure(`fetch ResourceClaim ${name}: ${errorMessageOf(error)}`);
    });
  const isFromTemplate = pod.status?.resourceClaimStatuses?.some((one) => one.resourceClaimName === name) === true;
  if (isFromTemplate && !isControlledBy(claim, pod))
    throw claimFailure(
      `ResourceClaim ${namespace}/${name} was not created for pod ${namespace}/${podName} (pod is not owner)`,
    );
  if (!claim.status?.allocation || !claim.status.reservedFor?.some((consumer) => consumer.uid === uid))
    throw claimFailure(`pod ${podName} (${uid}) is not allowed to use ResourceClaim ${name} (${claim.metadata.uid})`);
  return claim;
}
