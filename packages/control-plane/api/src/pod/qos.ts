/** The quality-of-service class of a pod: it decides which pods are evicted first when a node runs short. */
import type { Pod, PodSpec, ResourceList } from '../object.ts';
import { compareQuantities, parseQuantity } from '../units/quantity.ts';

export type QosClass = 'Guaranteed' | 'Burstable' | 'BestEffort';

const counted = ['cpu', 'memory'];

/** The amounts of CPU and memory that are not zero. */
function amounts(list: ResourceList | undefined): ReadonlyMap<string, string> {
  return new Map(
    Object.entries(list ?? {}).filter(([name, amount]) => counted.includes(name) && parseQuantity(amount).nanos > 0n),
  );
}

/** Guaranteed: every container has CPU and memory limits equal to its requests. BestEffort: no requests or limits. */
export function qosClassOf({ containers, initContainers = [], resources: ofPod }: PodSpec): QosClass {
  // If the pod has resources of its own, they count instead of those of its containers.
  const all = (ofPod ? [{ resources: ofPod }] : [...containers, ...initContainers]).map(({ resources }) => ({
    requests: amounts(resources?.requests),
    limits: amounts(resources?.limits),
  }));
  if (all.every(({ requests, limits }) => requests.size === 0 && limits.size === 0)) return 'BestEffort';
  const guaranteed = all.every(
    ({ requests, limits }) =>
      limits.size === counted.length &&
      [...limits].every(([name, limit]) => {
        const request = requests.get(name);
        return request === undefined || compareQuantities(parseQuantity(request), parseQuantity(limit)) === 0;
      }),
  );
  return guaranteed ? 'Guaranteed' : 'Burstable';
}

/**
 * Koordinator's resources for batch pods: what the other pods of a node do not use. The add-on `capacity` offers them. `batch-cpu`
 * counts millicores, so `500` is half a core.
 */
export const batchResources = { cpu: 'kubernetes.io/batch-cpu', memory: 'kubernetes.io/batch-memory' } as const;

/** The start of Koordinator's production band. */
export const productionPriority = 9000;

export function isBatchResource(name: string): boolean {
  return name === batchResources.cpu || name === batchResources.memory;
}

/** True if the pod lives on batch resources alone, and so gives way to all others. A production pod never does. */
export function isBatchPod({ spec }: Pod): boolean {
  const requestsThem = spec.containers.some(({ resources }) =>
    Object.keys(resources?.requests ?? {}).some(isBatchResource),
  );
  return requestsThem && qosClassOf(spec) === 'BestEffort' && (spec.priority ?? 0) < productionPriority;
}
