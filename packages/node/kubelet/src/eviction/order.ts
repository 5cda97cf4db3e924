/**
 * The order of eviction, by Kubernetes' rule: first pods that use more than they requested, then those of lower
 * priority, then those furthest above their request. Processes cannot be requested, so for them priority comes first.
 * Memory that was only lent is taken back before all that: batch pods go first.
 */
import { isBatchPod, podResources, quantityUnits, type Pod } from '@flotilla/api';
import type { StarvedResource } from './signals.ts';

export interface PodUse {
  readonly pod: Pod;
  /** Bytes, files or processes. */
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

/** 0 for what can't be requested. */
function requestedOf({ spec }: Pod, resource: StarvedResource): number {
  return quantityUnits(podResources(spec, 'requests')[resource] ?? '0');
}
