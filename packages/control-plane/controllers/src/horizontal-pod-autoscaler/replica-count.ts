/**
 * Computes the number of pods that brings a metric to its target value. For pods without metrics it assumes
 * conservative values, which make the change smaller.
 */
import type { PodGroups } from './pod-groups.ts';

/** How far a metric may deviate from its target without causing a rescale, as fractions: 0.1 means 10 %. */
export interface Tolerance {
  readonly up: number;
  readonly down: number;
}

export interface LoadTarget {
  /**
   * Returns the ratio of the pods' load to the target. A ratio of 1 means that the load is exactly on target.
   * @param amounts the metric value of each pod in milli-units, by pod name
   */
  ratioOf(amounts: ReadonlyMap<string, number>): number;
  /** Returns the usage to assume for a pod that has no metric sample. */
  assumedOf(pod: string): number;
}

export function isWithin(ratio: number, { up, down }: Tolerance): boolean {
  return 1 - down <= ratio && ratio <= 1 + up;
}

export interface PodLoad {
  readonly current: number;
  readonly groups: PodGroups;
  readonly target: LoadTarget;
  readonly tolerance: Tolerance;
}

export function replicasByPods({ current, groups, target, tolerance }: PodLoad): number {
  const { measured, missing, unready } = groups;
  const ratio = target.ratioOf(measured);
  const idle = ratio > 1 ? unready : [];
  if (idle.length === 0 && missing.length === 0) {
    return isWithin(ratio, tolerance) ? current : Math.ceil(ratio * measured.size);
  }
  const assumed = missing.map((pod) => [pod, ratio < 1 ? target.assumedOf(pod) : 0] as const);
  const all = new Map([...measured, ...assumed, ...idle.map((pod) => [pod, 0] as const)]);
  const careful = target.ratioOf(all);
  const isReversed = (ratio < 1 && careful > 1) || (ratio > 1 && careful < 1);
  if (ratio === 1 || isReversed || isWithin(careful, tolerance)) return current;
  const replicas = Math.ceil(careful * all.size);
  return careful < 1 ? Math.min(replicas, current) : Math.max(replicas, current);
}
