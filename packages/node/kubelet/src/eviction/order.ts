/**
 * Ranks pods for eviction by Kubernetes' rule: first the pods that use more than they requested, then by lowest
 * priority, then by the largest usage above the request. PIDs cannot be requested, so under PID pressure priority
 * decides first. Under memory pressure, batch pods are evicted before all others, because they only borrow memory that
 * other pods have requested.
 */
import { isBatchPod, podResources, quantityUnits, type Pod } from '@flotilla/api';
import { allContainers } from '../pod/pod-spec.ts';
import { type Observations, type StarvedResource, signals } from './signals.ts';
import { type Threshold, amountIn } from './thresholds.ts';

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

interface Shortage {
  readonly threshold: Threshold;
  readonly observations: Observations;
  /** True if a claim is known to have filled the disk. */
  readonly hasBlamedClaim: boolean;
}

/**
 * Returns false if an eviction for disk pressure would free next to nothing: less than 1% of the threshold, or 5% of
 * the missing amount. Writes to a hostPath cannot be measured, so such a pod is suspect unless the cause is known.
 */
export function isWorthEvicting({ pod, used }: PodUse, { threshold, observations, hasBlamedClaim }: Shortage): boolean {
  const observation = observations[threshold.signal];
  if (!observation || signals[threshold.signal].condition !== 'DiskPressure') return true;
  const wanted = amountIn(threshold.below, observation.capacity);
  return (
    used >= Math.max(wanted / 100, (wanted - observation.available) / 20) || (!hasBlamedClaim && mayWriteToHost(pod))
  );
}

function mayWriteToHost(pod: Pod): boolean {
  const hostPaths = new Set(pod.spec.volumes?.filter(({ hostPath }) => hostPath).map(({ name }) => name));
  return allContainers(pod).some(({ volumeMounts = [] }) =>
    volumeMounts.some(({ name, readOnly }) => hostPaths.has(name) && readOnly !== true),
  );
}

/** Returns a pod's request for the resource. It is 0 for inodes and PIDs, which cannot be requested. */
function requestedOf({ spec }: Pod, resource: StarvedResource): number {
  return quantityUnits(podResources(spec, 'requests')[resource] ?? '0');
}
