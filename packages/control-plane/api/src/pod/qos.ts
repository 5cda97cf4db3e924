/**
 * Computes the quality of service (QoS) class of a pod, which determines the eviction order when a node is low on
 * resources.
 */
import type { Pod, PodSpec, ResourceList } from '../object.ts';
import { compareQuantities, parseQuantity } from '../units/quantity.ts';
import { hasPodLevelResources } from './pod-level-defaults.ts';

type QosClass = 'Guaranteed' | 'Burstable' | 'BestEffort';

const counted = ['cpu', 'memory'];

/** Returns the CPU and memory entries of a resource list that are greater than zero. */
function amounts(list: ResourceList | undefined): ReadonlyMap<string, string> {
  return new Map(
    Object.entries(list ?? {}).filter(([name, amount]) => counted.includes(name) && parseQuantity(amount).nanos > 0n),
  );
}

/**
 * Returns the QoS class of a pod: Guaranteed if every container has CPU and memory limits equal to its requests,
 * BestEffort if there are no CPU or memory requests or limits, and otherwise Burstable.
 */
export function qosClassOf(spec: PodSpec): QosClass {
  const { containers, initContainers = [] } = spec;
  // Pod-level resources, if set, are used instead of the resources of the containers.
  const all = (hasPodLevelResources(spec) ? [spec] : [...containers, ...initContainers]).map(({ resources }) => ({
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
 * The names of the resources that batch pods request, as defined by the Koordinator scheduling project. These resources
 * represent capacity that the other pods on a node leave unused. The `capacity` add-on advertises them. `batch-cpu` is
 * measured in millicores, so `500` is half a core.
 */
export const batchResources = { cpu: 'kubernetes.io/batch-cpu', memory: 'kubernetes.io/batch-memory' } as const;

/** The lowest priority of a production (as opposed to batch) pod, as defined by the Koordinator scheduling project. */
export const productionPriority = 9000;

export function isBatchResource(name: string): boolean {
  return name === batchResources.cpu || name === batchResources.memory;
}

/**
 * Returns true for a batch pod, which yields to all other pods. A batch pod requests batch resources but no regular CPU
 * or memory, and has a priority below `productionPriority`.
 */
export function isBatchPod({ spec }: Pod): boolean {
  const requestsThem = spec.containers.some(({ resources }) =>
    Object.keys(resources?.requests ?? {}).some(isBatchResource),
  );
  return requestsThem && qosClassOf(spec) === 'BestEffort' && (spec.priority ?? 0) < productionPriority;
}
