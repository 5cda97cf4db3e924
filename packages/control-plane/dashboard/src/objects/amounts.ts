/** Parses, sums and formats amounts of CPU (in cores) and memory (in bytes). */
import type { Pod, ResourceList } from '@flotilla/api';
import { podResources } from '@flotilla/api/total-requests';

export const resourceNames = ['cpu', 'memory'] as const;
export type ResourceName = (typeof resourceNames)[number];
export const resourceTitles = { cpu: 'CPU', memory: 'Memory' } as const;

export const sum = (amounts: readonly number[]): number => amounts.reduce((total, amount) => total + amount, 0);

/**
 * Converts a valid Kubernetes quantity, such as `250m` or `1Gi`, to a number. The result is precise enough for charts.
 */
export function parseAmount(quantity: string | number = 0): number {
  const [, digits, prefix = '_', binary] = /^(.*?)([numkKMGTPE])?(i)?$/.exec(String(quantity)) ?? [];
  const power = 'num_kMGTPE'.indexOf(prefix.replace('K', 'k')) - 3;
  return Number(digits) * (binary ? 1024 : 1000) ** power;
}

export function amountText(amount: number, resource: ResourceName): string {
  const rounded = (value: number): number => Number(value.toFixed(value < 10 ? 1 : 0));
  if (amount === 0) return '0';
  if (resource === 'cpu') return amount < 1 ? `${rounded(amount * 1000)}m` : String(Number(amount.toFixed(2)));
  const power = Math.max(0, Math.floor(Math.log2(amount) / 10));
  return `${rounded(amount / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB', 'EiB'][power]}`;
}

export function capacityText(list: ResourceList | undefined): string | undefined {
  return (
    list && `${amountText(parseAmount(list['cpu']), 'cpu')} CPU, ${amountText(parseAmount(list['memory']), 'memory')}`
  );
}

/** Returns the total request of the pods for a resource, including their init containers and overhead. */
export function sumPodRequests(pods: readonly Pod[], resource: ResourceName): number {
  return sum(pods.map(({ spec }) => parseAmount(podResources(spec, 'requests')[resource])));
}
