/** Finds the taints of allocated devices, from ResourceSlices and DeviceTaintRules, and when they evict a claim's pods. */
import { type DeviceTaintRule, deviceTaintRules, resourceSlices, type resourceV1, tolerates } from '@flotilla/api';
import type { Caches, Index } from '../caches/caches.ts';
import type { ResourceClaim } from '../resource-claim/claims-of-pod.ts';

type Allocated = resourceV1.DeviceRequestAllocationResult;
type DeviceName = Pick<Allocated, 'driver' | 'pool' | 'device'>;

export const allocatedTo = ({ status }: ResourceClaim): readonly Allocated[] =>
  status?.allocation?.devices?.results ?? [];
const poolOf = ({ driver, pool }: Allocated): string => `${driver} ${pool}`;

export const slicesByPool: Index<resourceV1.ResourceSlice> = {
  name: 'pool',
  valuesOf: ({ spec }) => [`${spec.driver} ${spec.pool.name}`],
};

export const claimsByPool: Index<ResourceClaim> = { name: 'pool', valuesOf: (claim) => allocatedTo(claim).map(poolOf) };

/** Returns true if the rule selects the device. A rule without a selector selects none. */
export function selects({ spec: { deviceSelector: selector } }: DeviceTaintRule, name: DeviceName): boolean {
  const fields = ['driver', 'pool', 'device'] as const;
  return selector !== undefined && fields.every((field) => (selector[field] ?? name[field]) === name[field]);
}

/** Returns the slices of a pool's newest generation. Older slices are about to be removed. */
export function newestSlices(caches: Caches, pool: string): readonly resourceV1.ResourceSlice[] {
  const slices = caches.of(resourceSlices).find(slicesByPool, pool);
  const newest = Math.max(...slices.map(({ spec }) => spec.pool.generation));
  return slices.filter(({ spec }) => spec.pool.generation === newest);
}

/**
 * Returns the time at which the pods that use a ResourceClaim must be evicted, in milliseconds since the epoch. Returns
 * Infinity if no NoExecute taint ever requires an eviction.
 */
export function evictionTimeMs(caches: Caches, claim: ResourceClaim): number {
  const published = allocatedTo(claim).flatMap((allocated) =>
    newestSlices(caches, poolOf(allocated))
      .flatMap(({ spec }) => spec.devices?.find(({ name }) => name === allocated.device)?.taints ?? [])
      .map((taint) => dueMs(taint, allocated)),
  );
  const ruled = caches
    .of(deviceTaintRules)
    .list()
    .map((rule) => ruleEvictionTimeMs(rule, claim));
  return Math.min(...published, ...ruled);
}

/** Like `evictionTimeMs`, but for the taint of one rule alone. */
export function ruleEvictionTimeMs(rule: DeviceTaintRule, claim: ResourceClaim): number {
  const selected = allocatedTo(claim).filter((allocated) => selects(rule, allocated));
  return Math.min(...selected.map((allocated) => dueMs(rule.spec.taint, allocated)));
}

function dueMs(taint: resourceV1.DeviceTaint, allocated: Allocated): number {
  if (taint.effect !== 'NoExecute') return Infinity;
  return (Date.parse(taint.timeAdded ?? '') || 0) + toleratedMs(taint, allocated);
}

/**
 * Returns how long an allocation tolerates a taint, in milliseconds, based on the tolerations that the scheduler copied
 * into the allocation. A matching toleration without `tolerationSeconds` lasts forever. Otherwise the shortest period
 * applies. `tolerationSeconds` is honored only in a toleration whose effect is NoExecute.
 */
function toleratedMs(taint: resourceV1.DeviceTaint, { tolerations = [] }: Allocated): number {
  const seconds = tolerations
    .filter((toleration) => tolerates([toleration], taint))
    .map(({ effect, tolerationSeconds = Infinity }) => (effect === 'NoExecute' ? Number(tolerationSeconds) : Infinity));
  if (seconds.includes(Infinity)) return Infinity;
  return seconds.length === 0 ? 0 : Math.max(0, Math.min(...seconds)) * 1000;
}
