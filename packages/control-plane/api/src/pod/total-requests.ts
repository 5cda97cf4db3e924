/** Computes the total resource requests and limits of a pod from its containers. */
import { type Amounts, parseAmounts, combineAmounts, maxQuantity, toResourceList, addAmounts } from '../amounts.ts';
import { type Quantity, addQuantities, parseQuantity } from '../units/quantity.ts';
import type { Container, PodSpec, ResourceList } from '../object.ts';

type Side = 'requests' | 'limits';

/**
 * Returns the peak requests or limits of a pod's containers. Regular containers and sidecars run concurrently, so their
 * amounts are summed. Each init container is summed only with the sidecars that start before it.
 */
function ofContainers({ containers, initContainers = [] }: PodSpec, side: Side): Amounts {
  const running = new Map<string, Quantity>();
  const peak = new Map<string, Quantity>();
  // For each resource that the container names, returns the container's amount plus the total in `running`. Visiting
  // all totals would take quadratic time if every container named a different resource.
  const sumsWith = ({ resources }: Container): readonly (readonly [string, Quantity])[] =>
    Object.entries(resources?.[side] ?? {}).map(([name, text]) => {
      const [before, amount] = [running.get(name), parseQuantity(text)];
      return [name, before ? addQuantities(before, amount) : amount];
    });
  for (const container of initContainers) {
    for (const [name, sum] of sumsWith(container)) {
      if (container.restartPolicy === 'Always') running.set(name, sum);
      peak.set(name, maxQuantity(peak.get(name) ?? sum, sum));
    }
  }
  for (const container of containers) for (const [name, sum] of sumsWith(container)) running.set(name, sum);
  return combineAmounts(running, peak, maxQuantity);
}

export function totalRequests(spec: PodSpec): ResourceList {
  return toResourceList(ofContainers(spec, 'requests'));
}

export function totalLimits(spec: PodSpec): ResourceList {
  return toResourceList(ofContainers(spec, 'limits'));
}

/**
 * Returns the effective requests or limits of a pod. Pod-level resources replace the sum over the containers, and the
 * RuntimeClass overhead is added. For limits, overhead is added only to resources that have a limit.
 */
export function podResources(spec: PodSpec, side: Side): ResourceList {
  const own = combineAmounts(ofContainers(spec, side), parseAmounts(spec.resources?.[side]), (_, ofPod) => ofPod);
  const overhead = [...parseAmounts(spec.overhead)].filter(([name]) => side === 'requests' || own.has(name));
  return toResourceList(addAmounts(own, new Map(overhead)));
}
