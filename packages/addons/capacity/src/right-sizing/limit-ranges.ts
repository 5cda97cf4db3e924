/**
 * Computes the range of requests that a namespace's LimitRanges allow for a container. A recommendation outside that
 * range would cause all new pods of the workload to be rejected.
 */
import { type LimitRange, type Pod, podResources, quantityMillis } from '@flotilla/api';
import { memoizedWeakly } from '@flotilla/base';
import { type ResourceName, amountIn } from '../resources.ts';

export interface Range {
  readonly min: number;
  readonly max: number;
}

interface Sizing {
  readonly pods: readonly Pod[];
  readonly containerName: string;
  readonly name: ResourceName;
  /** True if the container's limit is scaled along with its request, keeping their ratio. */
  readonly scalesLimit: boolean;
  readonly lastTarget: number | undefined;
}

type Item = LimitRange['spec']['limits'][number];

export function admittedRequests(limitRanges: readonly LimitRange[], sizing: Sizing): Range {
  const { pods, name, lastTarget } = sizing;
  const ranges = limitRanges
    .flatMap(({ spec }) => spec.limits)
    .filter(({ min, max, maxLimitRequestRatio }) => min?.[name] ?? max?.[name] ?? maxLimitRequestRatio?.[name])
    .flatMap((item) => {
      const bounds = item.type === 'Container' ? boundsOf(item, name) : { min: 0, max: Infinity };
      // With no pods, the container's limits are unknown and the allowed range cannot be computed. Keep the previous
      // target, which is known to be allowed.
      if (pods.length === 0 && lastTarget !== undefined)
        return [bounds, { min: lastTarget, max: Math.max(lastTarget, bounds.min) }];
      return [bounds, ...pods.flatMap((pod) => rangeIn(pod, item, sizing) ?? [])];
    });
  return {
    min: Math.ceil(ranges.reduce((most, { min }) => Math.max(most, min), 0)),
    max: ranges.reduce((least, { max }) => Math.min(least, max), Infinity),
  };
}

function boundsOf({ min, max }: Item, name: ResourceName): Range {
  return { min: amountIn(min, name) ?? 0, max: amountIn(max, name) ?? Infinity };
}

/**
 * Returns the range of requests that one LimitRange item allows for a container of the given pod, or undefined if the
 * container has no request. Bounds of type `Pod` are divided among the containers in proportion to their current
 * requests.
 */
function rangeIn({ spec }: Pod, item: Item, { containerName, name, scalesLimit }: Sizing): Range | undefined {
  const { resources } = resourcesIn(spec).containers.get(containerName) ?? {};
  const own = amountIn(resources?.requests, name);
  if (!own) return undefined;
  const bounded = (side: 'requests' | 'limits'): number =>
    amountIn(item.type === 'Pod' ? resourcesIn(spec)[side] : resources?.[side], name) ?? 0;
  const [request, limit] = [bounded('requests'), bounded('limits')];
  const { min, max } = boundsOf(item, name);
  if (scalesLimit) return { min: min * (own / request), max: max / (Math.max(request, limit) / own) };
  const ratio = item.maxLimitRequestRatio?.[name];
  const forRatio = ratio === undefined ? 0 : (1000 * limit) / quantityMillis(ratio);
  return { min: Math.max(min, forRatio) * (own / request), max: max * (own / request) };
}

/**
 * Returns a pod's containers by name, and its total requests and limits. It is memoized because it is called for every
 * combination of container, resource and LimitRange item.
 */
const resourcesIn = memoizedWeakly((spec: Pod['spec']) => ({
  containers: new Map(spec.containers.map((container) => [container.name, container])),
  requests: podResources(spec, 'requests'),
  limits: podResources(spec, 'limits'),
}));
