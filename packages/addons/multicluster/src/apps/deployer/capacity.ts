/**
 * This file has a pure function that predicts how many replicas of a workload fit into a cluster. It ignores pod
 * affinity, host ports and quotas.
 */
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

/**
 * Returns how many replicas of a workload fit on these nodes. Resources used by the workload's own pods count as free,
 * so that the result does not depend on how many of those pods have started.
 */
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
  // Missing requests are filled in from the limits, because the API server applies that default to pods but not to pod
  // templates.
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
  // Checking taints also excludes nodes that are cordoned or not ready, because such nodes are tainted.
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
