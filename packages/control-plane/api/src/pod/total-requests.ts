/** The resources that the containers of a pod request together, or are limited to. */
import { type Amounts, parseAmounts, combineAmounts, maxQuantity, toResourceList, addAmounts } from '../amounts.ts';
import { type Quantity, addQuantities, parseQuantity } from '../units/quantity.ts';
import type { Container, PodSpec, ResourceList } from '../object.ts';

type Side = 'requests' | 'limits';

/** Containers run side by side, so their amounts add up. An init container runs beside the sidecars that were started before it. */
function ofContainers({ containers, initContainers = [] }: PodSpec, side: Side): Amounts {
  const running = new Map<string, Quantity>();
  const peak = new Map<string, Quantity>();
  // A container changes only the sums of its own resources. The others are not visited, because each container may name another one.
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
 * The effective requests or limits of a pod: pod-level resources replace the sum over its containers, and the
 * RuntimeClass overhead is added. Overhead is added only to limits that are set.
 */
export function podResources(spec: PodSpec, side: Side): ResourceList {
  const own = combineAmounts(ofContainers(spec, side), parseAmounts(spec.resources?.[side]), (_, ofPod) => ofPod);
  const overhead = [...parseAmounts(spec.overhead)].filter(([name]) => side === 'requests' || own.has(name));
  return toResourceList(addAmounts(own, new Map(overhead)));
}
