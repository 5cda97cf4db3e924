/** The resources that the containers of a pod request together, or are limited to. */
import { type Amounts, amountsOf, combined, larger, resourceListOf, sumOf } from '../amounts.ts';
import type { Container, PodSpec, ResourceList } from '../object.ts';

type Side = 'requests' | 'limits';

/** Containers run side by side, so their amounts add up. An init container runs beside the sidecars that were started before it. */
function ofContainers({ containers, initContainers = [] }: PodSpec, side: Side): Amounts {
  const ofOne = ({ resources }: Container): Amounts => amountsOf(resources?.[side]);
  let running: Amounts = new Map();
  let peak: Amounts = new Map();
  for (const container of initContainers) {
    const withIt = sumOf(running, ofOne(container));
    if (container.restartPolicy === 'Always') running = withIt;
    peak = combined(peak, withIt, larger);
  }
  for (const container of containers) running = sumOf(running, ofOne(container));
  return combined(running, peak, larger);
}

export function totalRequests(spec: PodSpec): ResourceList {
  return resourceListOf(ofContainers(spec, 'requests'));
}

export function totalLimits(spec: PodSpec): ResourceList {
  return resourceListOf(ofContainers(spec, 'limits'));
}

/**
 * The effective requests or limits of a pod: pod-level resources replace the sum over its containers, and the
 * RuntimeClass overhead is added. Overhead is added only to limits that are set.
 */
export function podResources(spec: PodSpec, side: Side): ResourceList {
  const own = combined(ofContainers(spec, side), amountsOf(spec.resources?.[side]), (_, ofPod) => ofPod);
  const overhead = [...amountsOf(spec.overhead)].filter(([name]) => side === 'requests' || own.has(name));
  return resourceListOf(sumOf(own, new Map(overhead)));
}
