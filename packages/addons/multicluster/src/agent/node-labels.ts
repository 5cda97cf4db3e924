/** This file selects the node labels that a child cluster reports to its parent, by the same rule as Clusternet. */
import type { Node } from '@flotilla/api';
import { nodeLabelPrefix } from '../clusters/kinds.ts';

const thresholdPercent = 80;
const controlPlaneRoles = ['node-role.kubernetes.io/control-plane', 'node-role.kubernetes.io/master'];

/**
 * Returns the labels with Clusternet's prefix that at least 80 % of the worker nodes have, as sorted `KEY=VALUE`
 * strings. If the cluster has no workers, the control plane nodes are counted instead, because they run the pods.
 */
export function commonNodeLabels(nodes: readonly Node[]): readonly string[] {
  const all = nodes.map(({ metadata }) => metadata.labels ?? {});
  const workers = all.filter((labels) => !controlPlaneRoles.some((role) => role in labels));
  const counted = workers.length > 0 ? workers : all;
  const counts = new Map<string, number>();
  for (const [key, value] of counted.flatMap((labels) => Object.entries(labels))) {
    const label = `${key}=${value}`;
    if (key.startsWith(nodeLabelPrefix)) counts.set(label, (counts.get(label) ?? 0) + 1);
  }
  return [...counts]
    .flatMap(([label, count]) => (100 * count >= thresholdPercent * counted.length ? [label] : []))
    .sort();
}
