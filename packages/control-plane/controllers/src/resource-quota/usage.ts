/** Computes the usage of a ResourceQuota from the objects in its namespace. */
import {
  type DeviceClass,
  type DeviceContext,
  type KubeObject,
  type Pod,
  type resourceV1,
  type Quantity,
  type ResourceQuota,
  addQuantities,
  countsTowards,
  isInScope,
  isResourceClaims,
  quotaUsage,
  toResourceList,
} from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';

/** The objects of one resource in the quota's namespace. */
export interface Counted {
  readonly type: ResourceType;
  readonly objects: readonly KubeObject[];
}

/** Returns true if objects of the given resource type count toward any of the quota's hard limits. */
export function quotaLimitsResource({ spec }: ResourceQuota, type: ResourceType): boolean {
  return type.namespaced && Object.keys(spec.hard ?? {}).some((name) => countsTowards(type, name));
}

/** A quota on extended resources counts both pods and claims, so both are among the counted objects when they matter. */
function deviceContext(counted: readonly Counted[], classes: readonly DeviceClass[]): DeviceContext | undefined {
  const claims = (counted.find(({ type }) => isResourceClaims(type))?.objects ??
    []) as readonly resourceV1.ResourceClaim[];
  if (claims.length === 0) return undefined;
  const all = counted.find(({ type }) => type.group === '' && type.plural === 'pods')?.objects ?? [];
  const podsByName = new Map(all.map((pod) => [pod.metadata.name, pod as Pod]));
  return { classes, claims, findPod: (name) => podsByName.get(name) };
}

/** Returns the status that the quota should have: its hard limits, and the summed usage of the given objects. */
export function countedStatus(
  quota: ResourceQuota,
  counted: readonly Counted[],
  { nowMs, classes }: { readonly nowMs: number; readonly classes: readonly DeviceClass[] },
): NonNullable<ResourceQuota['status']> {
  const { hard = {} } = quota.spec;
  const zero = { nanos: 0n, notation: 'decimal' } as const;
  const known = Object.keys(hard).filter((name) => counted.some(({ type }) => countsTowards(type, name)));
  const used = new Map<string, Quantity>(known.map((name) => [name, zero]));
  const devices = deviceContext(counted, classes);
  for (const { type, objects } of counted) {
    for (const object of objects.filter((one) => isInScope(quota, type, one))) {
      for (const [name, amount] of quotaUsage(type, object, nowMs, devices)) {
        const sum = used.get(name);
        if (sum) used.set(name, addQuantities(sum, amount));
      }
    }
  }
  return { hard, used: toResourceList(used) };
}
