/** Predicts how many replicas of a workload a cluster can hold. Pure. Pod affinity, host ports and quotas are not considered. */
import {
  type Node,
  type Pod,
  type PodSpec,
  isFinished,
  matchesLabels,
  podResources,
  quantityMillis,
  requiredNodeMatcher,
  compileLabelSelector,
  tolerates,
} from '@flotilla/api';
import type { Workload } from '../kinds/objects.ts';
import { sum } from '../plan/divide.ts';

/** The workload's own pods count as free, so the answer does not depend on how many of them have started. */
export function capacityFor(
  { metadata, spec }: Workload,
  nodes: readonly Node[],
  podsOn: (node: string) => readonly Pod[],
): number {
  const pod = spec?.template?.spec;
  if (!pod) return 0;
  const selector = compileLabelSelector(spec.selector);
  const isOwn = (other: Pod): boolean =>
    other.metadata.namespace === metadata.namespace && matchesLabels(selector, other.metadata.labels);
  // In a pod, but not in a template, a limit is the default of its request.
  const containers = pod.containers.map((one) => ({
    ...one,
    resources: { requests: { ...one.resources?.limits, ...one.resources?.requests } },
  }));
  const needs = Object.entries(requestsOf({ ...pod, containers })).filter(([, amount]) => quantityMillis(amount) > 0);
  const fitting = (node: Node): number => {
    const others = podsOn(node.metadata.name)
      .filter((other) => !isFinished(other) && !isOwn(other))
      .map((other) => requestsOf(other.spec));
    const free = (name: string): number =>
      quantityMillis(node.status?.allocatable?.[name] ?? 0) -
      sum(others.map((requests) => quantityMillis(requests[name] ?? 0)));
    return Math.max(0, Math.min(...needs.map(([name, amount]) => Math.floor(free(name) / quantityMillis(amount)))));
  };
  // Nodes that are cordoned or not ready have a taint.
  const isTolerated = (node: Node): boolean =>
    (node.spec.taints ?? []).every(
      (taint) => taint.effect === 'PreferNoSchedule' || tolerates(pod.tolerations ?? [], taint),
    );
  return sum(
    nodes
      .filter(isTolerated)
      .filter(requiredNodeMatcher(pod) ?? (() => true))
      .map(fitting),
  );
}

const requestsOf = (spec: PodSpec): Readonly<Record<string, string>> => ({
  ...podResources(spec, 'requests'),
  pods: '1',
});
