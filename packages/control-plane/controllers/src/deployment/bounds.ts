/**
 * Computes the limits of a Deployment's rollout: how many extra pods may exist (`maxSurge`) and how many may be
 * unavailable (`maxUnavailable`).
 */
import type { Deployment } from '@flotilla/api';

export interface Bounds {
  readonly maxSurge: number;
  readonly maxUnavailable: number;
}

/**
 * Resolves `maxSurge` and `maxUnavailable` to pod counts. Percentages refer to the desired replicas, with `maxSurge`
 * rounded up and `maxUnavailable` rounded down. If both come to 0, one pod may be unavailable.
 */
export function rollingUpdateBounds({ spec }: Deployment): Bounds {
  if (spec.strategy.type === 'Recreate') return { maxSurge: 0, maxUnavailable: 0 };
  const replicas = desiredReplicas(spec);
  const { maxSurge = '25%', maxUnavailable = '25%' } = spec.strategy.rollingUpdate ?? {};
  const surge = amountOf(maxSurge, replicas, Math.ceil);
  const unavailable = amountOf(maxUnavailable, replicas, Math.floor);
  return { maxSurge: surge, maxUnavailable: surge === 0 && unavailable === 0 ? 1 : Math.min(unavailable, replicas) };
}

function amountOf(value: number | string, total: number, round: (share: number) => number): number {
  if (typeof value === 'number') return value;
  return round((Number.parseInt(value, 10) * total) / 100);
}

/** Returns `spec.replicas`, which defaults to 1. */
export function desiredReplicas({ replicas }: { readonly replicas?: number | undefined }): number {
  return replicas ?? 1;
}
