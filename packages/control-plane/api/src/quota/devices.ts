/**
 * Counts the devices of a ResourceClaim for quotas. They count under the name of their DeviceClass, and under the
 * extended resources that the class backs, so that a claim is no way around a quota on `requests.example.com/gpu`.
 */
import type { DeviceClass, Pod, resourceV1 } from '../object.ts';
import { controllerOf } from '../owner.ts';

/** The other objects on which a claim's usage depends. Pods and claims are those of the claim's namespace. */
export interface DeviceContext {
  readonly classes: readonly DeviceClass[];
  readonly claims: readonly resourceV1.ResourceClaim[];
  findPod(name: string): Pod | undefined;
}

export const devicesOfClassSuffix = '.deviceclass.resource.k8s.io/devices';
/** Every DeviceClass backs the extended resource with this prefix and the name of the class. */
export const implicitResourcePrefix = 'deviceclass.resource.kubernetes.io/';
/** A request for all devices of a class counts as the most that an allocation can have. */
const allDevices = 32;

/** Returns the most devices that the claim can get, by DeviceClass. Of alternatives, only the largest counts. */
export function countDevices({ spec }: resourceV1.ResourceClaim): ReadonlyMap<string, number> {
  const total = new Map<string, number>();
  for (const { exactly, firstAvailable = [] } of spec.devices.requests) {
    const most = new Map<string, number>();
    for (const { deviceClassName: name, allocationMode, count = 0 } of exactly ? [exactly] : firstAvailable)
      most.set(name, Math.max(most.get(name) ?? 0, allocationMode === 'All' ? allDevices : Number(count)));
    for (const [name, count] of most) total.set(name, (total.get(name) ?? 0) + count);
  }
  return total;
}

/** Returns the extended resources through which a pod can ask for the devices of a class. */
export function backedResources(className: string, { classes }: DeviceContext): readonly string[] {
  const explicit = classes.find(({ metadata }) => metadata.name === className)?.spec.extendedResourceName;
  return [implicitResourcePrefix + className, ...(explicit ? [explicit] : [])];
}

/** Returns the name of the pod for whose extended resources the claim says that a scheduler made it. */
export function claimedPodName(claim: resourceV1.ResourceClaim): string | undefined {
  const isMarked = claim.metadata.annotations?.['resource.kubernetes.io/extended-resource-claim'] === 'true';
  const owner = isMarked ? controllerOf(claim) : undefined;
  return owner?.apiVersion === 'v1' && owner.kind === 'Pod' ? owner.name : undefined;
}

/**
 * Returns the pod that has already paid for the claim's devices as extended resources. Anyone can annotate a claim, so
 * a pod pays for only one: the claim in its status, or until then its oldest.
 */
export function payingPod(claim: resourceV1.ResourceClaim, context: DeviceContext): Pod | undefined {
  const podName = claimedPodName(claim);
  const pod = podName === undefined ? undefined : context.findPod(podName);
  const isOfPod = (one: resourceV1.ResourceClaim): boolean =>
    claimedPodName(one) === podName && controllerOf(one)?.uid === pod?.metadata.uid;
  if (!pod || !isOfPod(claim)) return undefined;
  const order = ({ metadata }: resourceV1.ResourceClaim): string => `${metadata.creationTimestamp} ${metadata.name}`;
  const [oldest = claim] = context.claims.filter(isOfPod).toSorted((a, b) => (order(a) < order(b) ? -1 : 1));
  const paid = pod.status?.extendedResourceClaimStatus?.resourceClaimName ?? oldest.metadata.name;
  return paid === claim.metadata.name ? pod : undefined;
}
