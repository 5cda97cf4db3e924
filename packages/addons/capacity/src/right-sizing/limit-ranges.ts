/** The requests that LimitRanges admit for a container. A recommendation outside them would keep all new pods from being created. */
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
  /** True if the limit keeps its ratio to the request. */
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
      // Without pods the limits are unknown, so the target stays where it was admitted.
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

/** The containers share the bounds of a whole pod in proportion to their present sizes. */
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

/** Each container of a pod asks for these, for each resource and each limit. */
const resourcesIn = memoizedWeakly((spec: Pod['spec']) => ({
  containers: new Map(spec.containers.map((container) => [container.name, container])),
  requests: podResources(spec, 'requests'),
  limits: podResources(spec, 'limits'),
}));
