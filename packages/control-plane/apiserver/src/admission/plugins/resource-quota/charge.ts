/** Computes how the usage of a ResourceQuota changes when an object in its namespace is created, updated or deleted. */
import {
  type Amounts,
  type DeviceContext,
  type KubeObject,
  type Resource,
  type ResourceQuota,
  parseAmounts,
  compareQuantities,
  countsTowards,
  subtractAmounts,
  isInScope,
  missingForQuota,
  quotaUsage,
  toResourceList,
  addAmounts,
} from '@flotilla/api';

export interface ObjectChange {
  readonly resource: Resource;
  /** The object before the write. Undefined if the object is being created. */
  readonly before: KubeObject | undefined;
  /** The object after the write. Undefined if the object is being deleted. */
  readonly after: KubeObject | undefined;
  readonly nowMs: number;
  /** Set if the object is a ResourceClaim. */
  readonly devices: DeviceContext | undefined;
}

/**
 * Returns the amounts that a change adds to the quota's usage. Negative amounts lower the usage. The result is empty if
 * the change does not affect the quota.
 */
export function computeQuotaCharge(
  quota: ResourceQuota,
  { resource, before, after, nowMs, devices }: ObjectChange,
): Amounts {
  const { hard = {} } = quota.status ?? {};
  const share = (object: KubeObject | undefined): Amounts => {
    if (!object || !isInScope(quota, resource, object)) return new Map();
    return new Map([...quotaUsage(resource, object, nowMs, devices)].filter(([name]) => Object.hasOwn(hard, name)));
  };
  return subtractAmounts(share(after), share(before));
}

/**
 * Returns the reason why a new object cannot be charged to a quota: the object lacks a required request or limit, or
 * the quota's status is not computed yet. Otherwise returns undefined.
 */
export function whyQuotaCannotCount(
  quota: ResourceQuota,
  { resource, before, after }: ObjectChange,
): string | undefined {
  if (before || !after || !isInScope(quota, resource, after)) return undefined;
  const { name } = quota.metadata;
  const limited = Object.keys(quota.spec.hard ?? {}).filter((resourceName) => countsTowards(resource, resourceName));
  const missing = missingForQuota(limited, resource, after);
  if (missing !== undefined) return `failed quota: ${name}: ${missing}`;
  const { hard = {}, used = {} } = quota.status ?? {};
  const unknown = limited.filter(
    (resourceName) => !Object.hasOwn(hard, resourceName) || !Object.hasOwn(used, resourceName),
  );
  if (unknown.length === 0) return undefined;
  return `status unknown for quota: ${name}, resources: ${unknown.toSorted().join(',')}`;
}

/**
 * Returns the quota with the charge added to its usage, or an error message if the new usage would exceed the quota.
 */
export function chargeQuota(quota: ResourceQuota, charge: Amounts): ResourceQuota | string {
  const { status } = quota;
  const [hard, used] = [parseAmounts(status?.hard), parseAmounts(status?.used)];
  // A claim may be refunded more than it was charged, if its pod or class has changed since. The controller corrects that.
  const next = new Map(
    [...addAmounts(used, charge)].map(([name, sum]) => [name, sum.nanos < 0n ? { ...sum, nanos: 0n } : sum]),
  );
  const exceeded = [...charge].flatMap(([name, { nanos }]) => {
    const [sum, limit] = [next.get(name), hard.get(name)];
    return nanos > 0n && sum && limit && compareQuantities(sum, limit) > 0 ? [name] : [];
  });
  if (exceeded.length === 0) return { ...quota, status: { ...status, used: toResourceList(next) } };
  const shown = (amounts: Amounts): string => {
    const list = toResourceList(new Map([...amounts].filter(([name]) => exceeded.includes(name))));
    return Object.entries(list)
      .toSorted(([a], [b]) => (a < b ? -1 : 1))
      .map(([name, amount]) => `${name}=${amount}`)
      .join(',');
  };
  const { name } = quota.metadata;
  return `exceeded quota: ${name}, requested: ${shown(charge)}, used: ${shown(used)}, limited: ${shown(hard)}`;
}
