/**
 * NodeResourcesBalancedAllocation: a node is better if the pod brings the used parts of its cpu and memory closer together, so
 * that no node runs out of one while the other lies idle. A node whose balance stays as it is gets 75. A pod that asks for neither
 * changes no balance and is not scored.
 */
import { type Plugin, maxNodeScore } from '../../framework/plugin.ts';
import { type Requests, computePodRequests } from '../../nodes/pod-requests.ts';
import { type WeightedResource, defaultResources, isScored } from './scoring-strategy.ts';

const unchangedScore = 75;

export interface BalancedAllocationArgs {
  readonly resources?: readonly WeightedResource[] | undefined;
}

export function nodeResourcesBalancedAllocation({ resources = defaultResources }: BalancedAllocationArgs = {}): Plugin<
  undefined,
  Requests
> {
  return {
    name: 'NodeResourcesBalancedAllocation',
    signature: (pod) => computePodRequests(pod).key,
    preScore(pod) {
      const { requests } = computePodRequests(pod);
      const asks = resources.some(({ name }) => (requests.get(name) ?? 0) > 0);
      return asks ? { outcome: 'score', state: requests } : { outcome: 'skip' };
    },
    score(_pod, nodes, row, requests) {
      const before: number[] = [];
      const after: number[] = [];
      for (const { name } of resources) {
        const column = nodes.resource(name);
        const allocatable = column?.allocatable[row] ?? 0;
        if (allocatable === 0 || !isScored(name, requests)) continue;
        const held = column?.requested[row] ?? 0;
        before.push(Math.min(1, held / allocatable));
        after.push(Math.min(1, (held + (requests.get(name) ?? 0)) / allocatable));
      }
      return Math.trunc(unchangedScore + (balanceOf(after) - balanceOf(before)) / 2);
    },
  };
}

/** 100 for equal fractions, down to 50. */
const balanceOf = (fractions: readonly number[]): number =>
  Math.trunc((1 - standardDeviation(fractions)) * maxNodeScore);

/**
 * For two values the result is half their distance. That formula avoids the rounding errors of squares, which could
 * change an integer score.
 */
function standardDeviation(values: readonly number[]): number {
  const [first = 0, second] = values;
  if (second === undefined) return 0;
  if (values.length === 2) return Math.abs(first - second) / 2;
  const mean = values.reduce((a, b) => a + b, 0) / values.length;
  return Math.sqrt(values.reduce((sum, value) => sum + (value - mean) ** 2, 0) / values.length);
}
