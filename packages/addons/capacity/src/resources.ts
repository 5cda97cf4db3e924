/**
 * Represents CPU and memory amounts as plain numbers (millicores and bytes), and converts them from and to Kubernetes
 * quantities.
 */
import { type ResourceList, formatQuantity, quantityMillis, quantityUnits } from '@flotilla/api';

export const resourceNames = ['cpu', 'memory'] as const;
export type ResourceName = (typeof resourceNames)[number];
export type PerResource<T = number> = Readonly<Record<ResourceName, T>>;

export const minuteMs = 60_000;
export const hourMs = 60 * minuteMs;
export const mebibyte = 2 ** 20;

export function perResource<T>(of: (name: ResourceName) => T): PerResource<T> {
  return { cpu: of('cpu'), memory: of('memory') };
}

export function amountIn(list: ResourceList | undefined, name: ResourceName): number | undefined {
  const quantity = list?.[name];
  if (quantity === undefined) return undefined;
  return name === 'cpu' ? quantityMillis(quantity) : quantityUnits(quantity);
}

export function amountsIn(list: ResourceList | undefined): PerResource {
  return perResource((name) => amountIn(list, name) ?? 0);
}

export function sumResources(all: readonly PerResource[]): PerResource {
  return perResource((name) => all.reduce((sum, one) => sum + one[name], 0));
}

/** Formats an amount in millicores or bytes as a Kubernetes quantity, rounding down to a whole unit. */
export function formatResourceQuantity(name: ResourceName, amount: number): string {
  const whole = BigInt(Math.floor(amount));
  return name === 'cpu'
    ? formatQuantity({ nanos: whole * 1_000_000n, notation: 'decimal' })
    : formatQuantity({ nanos: whole * 1_000_000_000n, notation: 'binary' });
}
