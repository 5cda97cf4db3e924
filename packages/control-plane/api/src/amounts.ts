/** Exact arithmetic on resource lists, which map resource names such as `cpu` to quantities. */
import type { ResourceList } from './object.ts';
import {
  type Quantity,
  addQuantities,
  compareQuantities,
  formatQuantity,
  parseQuantity,
  roundedUpToMilli,
  subtractQuantities,
} from './units/quantity.ts';

export type Amounts = ReadonlyMap<string, Quantity>;

export function parseAmounts(list: ResourceList | undefined): Amounts {
  return new Map(Object.entries(list ?? {}).map(([name, amount]) => [name, parseQuantity(amount)]));
}

export function toResourceList(amounts: Amounts): ResourceList {
  return Object.fromEntries([...amounts].map(([name, amount]) => [name, formatQuantity(amount)]));
}

/**
 * Merges two resource lists by applying `combine` to each resource that is in both. A resource that is in only one list
 * is copied unchanged.
 */
export function combineAmounts(a: Amounts, b: Amounts, combine: (a: Quantity, b: Quantity) => Quantity): Amounts {
  const result = new Map(a);
  for (const [name, amount] of b) {
    const other = result.get(name);
    result.set(name, other ? combine(other, amount) : amount);
  }
  return result;
}

export function addAmounts(a: Amounts, b: Amounts): Amounts {
  return combineAmounts(a, b, addQuantities);
}

/** Returns `a - b` for each resource, and omits the resources whose difference is zero. */
export function subtractAmounts(a: Amounts, b: Amounts): Amounts {
  const zero = { nanos: 0n, notation: 'decimal' } as const;
  const names = new Set([...a.keys(), ...b.keys()]);
  const differences = [...names].map(
    (name) => [name, subtractQuantities(a.get(name) ?? zero, b.get(name) ?? zero)] as const,
  );
  return new Map(differences.filter(([, { nanos }]) => nanos !== 0n));
}

export function maxQuantity(a: Quantity, b: Quantity): Quantity {
  return compareQuantities(a, b) < 0 ? b : a;
}

/**
 * Returns `holder` with the quantities in the resource lists named by `keys` rounded up to thousandths. Kubernetes'
 * defaulting does this to every resource list.
 */
export function withRoundedLists<Key extends string, T extends { readonly [Name in Key]?: ResourceList | undefined }>(
  holder: T,
  ...keys: readonly Key[]
): T {
  let result = holder;
  for (const key of keys) {
    const amounts = Object.entries<string>(holder[key] ?? {});
    if (amounts.every(([, amount]) => roundedUpToMilli(amount) === amount)) continue;
    const rounded = Object.fromEntries(amounts.map(([name, amount]) => [name, roundedUpToMilli(amount)]));
    result = { ...result, [key]: rounded };
  }
  return result;
}
