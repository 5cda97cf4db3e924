/** The change of a quota's usage when an object of its namespace changes. */
import {
  type Amounts,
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
  /** Undefined for a new object. */
  readonly before: KubeObject | undefined;
  /** Undefined for an object that is removed. */
  readonly after: KubeObject | undefined;
  readonly nowMs: number;
}

/** The amounts by which the usage rises, or falls if they are negative; empty when the quota does not change. */
export function computeQuotaCharge(quota: ResourceQuota, { resource, before, after, nowMs }: ObjectChange): Amounts {
  const { hard = {} } = quota.status ?? {};
  const share = (object: KubeObject | undefined): Amounts => {
    if (!object || !isInScope(quota, resource, object)) return new Map();
    return new Map([...quotaUsage(resource, object, nowMs)].filter(([name]) => Object.hasOwn(hard, name)));
  };
  return subtractAmounts(share(after), share(before));
}

/** Why a quota can't count a new object; undefined when it can. */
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

/** The quota with the new usage, or the reason why that is too much. */
export function chargeQuota(quota: ResourceQuota, charge: Amounts): ResourceQuota | string {
  const { status } = quota;
  const [hard, used] = [parseAmounts(status?.hard), parseAmounts(status?.used)];
  const next = addAmounts(used, charge);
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
