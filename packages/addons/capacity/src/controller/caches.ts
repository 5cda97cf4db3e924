/**
 * Creates the informers that the capacity controller uses while it is leader, and reads the current resource usage of
 * pods from the metrics API.
 */
import { type Pod, limitRanges, nodes, podMetrics, pods } from '@flotilla/api';
import { type ApiClient, type EventRecorder, keyOf } from '@flotilla/api-client';
import type { ControllerTerm } from '@flotilla/api-client/controller';
import type { Clock } from '@flotilla/base';
import { type PerResource, amountsIn } from '../resources.ts';
import { autoscalerTargetKey, podTargetKeys, verticalPodAutoscalers } from '../right-sizing/autoscaler.ts';

export const byNode = 'node';
export const byTarget = 'target';

/** The resource usage of containers, keyed first by the pod's `namespace/name` and then by container name. */
export type Usage = ReadonlyMap<string, ReadonlyMap<string, PerResource>>;

export interface Dependencies {
  readonly client: ApiClient;
  readonly caches: ReturnType<typeof createCaches>;
  readonly recorder: EventRecorder;
  readonly clock: Clock;
  usageOf(pod: Pod): ReadonlyMap<string, PerResource> | undefined;
}

export function createCaches(term: ControllerTerm) {
  return {
    autoscalers: term.informer(verticalPodAutoscalers, {
      indexers: { [byTarget]: (autoscaler) => [autoscalerTargetKey(autoscaler)] },
    }),
    pods: term.informer(pods, {
      indexers: { [byTarget]: podTargetKeys, [byNode]: ({ spec }) => (spec.nodeName ? [spec.nodeName] : []) },
    }),
    nodes: term.informer(nodes),
    limitRanges: term.informer(limitRanges),
  };
}

export async function readUsage(
  client: ApiClient,
  options: { readonly namespace?: string | undefined; readonly signal?: AbortSignal },
): Promise<Usage> {
  const { items } = await client.resource(podMetrics).list(options);
  return new Map(
    items.map((pod) => [keyOf(pod), new Map(pod.containers.map(({ name, usage }) => [name, amountsIn(usage)]))]),
  );
}
