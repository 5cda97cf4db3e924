/**
 * Ranks pods for eviction by Kubernetes' rule: first the pods that use more than they requested, then by lowest
 * priority, then by the largest usage above the request. PIDs cannot be requested, so under PID pressure priority
 * decides first. Under memory pressure, batch pods are evicted before all others, because they only borrow memory that
 * other pods have requested.
 */
import { isBatchPod, podResources, quantityUnits, type Pod } from '@flotilla/api';
import type { StarvedResource } from './signals.ts';

export interface PodUse {
  readonly pod: Pod;
  /** The pod's usage of the scarce resource, in bytes, inodes or processes. */
  readonly used: number;
}

export function evictionOrder<T extends PodUse>(uses: readonly T[], resource: StarvedResource): readonly T[] {
  return uses
    .map((use) => {
      const { pod, used } = use;
      const beyond = used - requestedOf(pod, resource);
      const exceeds = resource !== 'pids' && beyond > 0;
      const isLent = resource === 'memory' && isBatchPod(pod);
      return { use, isLent, beyond, exceeds, priority: pod.spec.priority ?? 0 };
    })
    .sort(
      (a, b) =>
        Number(b.isLent) - Number(a.isLent) ||
        Number(b.exceeds) - Number(a.exceeds) ||
        a.priority - b.priority ||
        b.beyond - a.beyond,
    )
    .map(({ use }) => use);
}

/** Returns a pod's request for the resource. It is 0 for inodes and PIDs, which cannot be requested. */
function requestedOf({ spec }: Pod, resource: StarvedResource): number {
  return quantityUnits(podResources(spec, 'requests')[resource] ?? '0');
}
