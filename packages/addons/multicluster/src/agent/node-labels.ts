/** The node labels that a child reports to its parent, by Clusternet's rule. */
import type { Node } from '@flotilla/api';
import { nodeLabelPrefix } from '../clusters/kinds.ts';

const thresholdPercent = 80;
const controlPlaneRoles = ['node-role.kubernetes.io/control-plane', 'node-role.kubernetes.io/master'];

/**
 * Returns the labels with Clusternet's prefix that at least 80 % of the workers have, sorted, as `KEY=VALUE`. In a cluster without
 * workers the control plane's nodes run the pods, so those are counted.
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
