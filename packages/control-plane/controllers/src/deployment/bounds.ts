/** The limits of a rollout: how many extra pods it may have, and how many may be unavailable. */
import type { Deployment } from '@flotilla/api';

export interface Bounds {
  readonly maxSurge: number;
  readonly maxUnavailable: number;
}

/**
 * Percentages of the wanted replicas: surge rounded up, unavailability down. If both are 0, one pod may be unavailable.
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

/** `spec.replicas`, whose absence means one. */
export function desiredReplicas({ replicas }: { readonly replicas?: number | undefined }): number {
  return replicas ?? 1;
}
