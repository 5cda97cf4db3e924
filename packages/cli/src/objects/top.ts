/**
 * Implements `flotilla top`, which shows each container's CPU and memory usage, request and VerticalPodAutoscaler
 * recommendation.
 */
import { type Pod, isBatchPod, isFinished, pods } from '@flotilla/api';
import { isForbidden, isNotFound, keyOf } from '@flotilla/api-client';
import {
  type ResourceName,
  type VerticalPodAutoscaler,
  amountIn,
  batchAmountsIn,
  readUsage,
  findRecommendation,
  resourceNames,
  autoscalerTargetKey,
  podTargetKeys,
  verticalPodAutoscalers,
} from '@flotilla/capacity';
import { textTable } from '@flotilla/base';
import { withClient } from '../cluster-choice/with-client.ts';

const columns = ['POD', 'CONTAINER', 'CPU', 'REQUEST', 'RECOMMENDED', 'MEMORY', 'REQUEST', 'RECOMMENDED'];

/**
 * Returns the table that `flotilla top` prints.
 * @param namespace the namespace to list, or undefined for all namespaces
 */
export async function top(kubeconfig: string, namespace: string | undefined, signal: AbortSignal): Promise<string> {
  const where = { namespace, signal };
  const [{ items }, usage, autoscalers] = await withClient(kubeconfig, (api) =>
    Promise.all([
      api.resource(pods).list(where),
      readUsage(api, where),
      api
        .resource(verticalPodAutoscalers)
        .list(where)
        // Tolerate NotFound and Forbidden. Until the capacity add-on is first enabled, the VerticalPodAutoscaler kind
        // does not exist and no role grants access to it.
        .catch((error: unknown) => {
          if (isNotFound(error) || isForbidden(error)) return undefined;
          throw error;
        }),
    ]),
  );
  const rows = items
    .filter((pod) => !isFinished(pod))
    .flatMap((pod) =>
      pod.spec.containers.map(({ name, resources: { requests } = {} }) => {
        const target = recommendationFor(pod, name, autoscalers?.items ?? []);
        const cells = resourceNames.flatMap((resource) => [
          shown(resource, usage.get(keyOf(pod))?.get(name)?.[resource]),
          isBatchPod(pod)
            ? `${shown(resource, batchAmountsIn(requests)[resource])} (batch)`
            : shown(resource, amountIn(requests, resource)),
          shown(resource, amountIn(target, resource)),
        ]);
        return [namespace === undefined ? keyOf(pod) : pod.metadata.name, name, ...cells];
      }),
    );
  if (rows.length === 0) return namespace === undefined ? 'No pods.' : `No pods in namespace ${namespace}.`;
  const table = textTable([columns, ...rows]);
  if (autoscalers?.items.length) return table;
  const advice = autoscalers ? '' : 'run `flotilla addons enable capacity` and ';
  return `${table}\n\nFor recommendations, ${advice}create a VerticalPodAutoscaler (docs/guides/capacity.md).`;
}

function recommendationFor(pod: Pod, container: string, autoscalers: readonly VerticalPodAutoscaler[]) {
  const targets = podTargetKeys(pod);
  const own = autoscalers.filter((autoscaler) => targets.includes(autoscalerTargetKey(autoscaler)));
  return own.flatMap((autoscaler) => findRecommendation(autoscaler, container) ?? [])[0]?.target;
}

function shown(resource: ResourceName, amount: number | undefined): string {
  if (amount === undefined) return '-';
  return resource === 'cpu' ? `${amount}m` : `${Math.ceil(amount / 2 ** 20)}Mi`;
}
