/**
 * The NodeResourcesBalancedAllocation plugin prefers nodes on which the pod brings CPU and memory utilization closer
 * together, so that a node does not run out of one while the other is idle. A node whose balance would not change
 * scores 75. A pod that requests neither resource is not scored.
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

/** Rates how balanced the utilization fractions of a node's resources are, from 100 (all equal) down to 50. */
const balanceOf = (fractions: readonly number[]): number =>
  Math.trunc((1 - standardDeviation(fractions)) * maxNodeScore);

/**
 * Returns the population standard deviation. For two values it is computed as half their difference, because the
 * rounding error from squaring could change an integer score.
 */
function standardDeviation(values: readonly number[]): number {
  const [first = 0, second] = values;
  if (second === undefined) return 0;
  if (values.length === 2) return Math.abs(first - second) / 2;
  const mean = values.reduce((a, b) => a + b, 0) / values.length;
  return Math.sqrt(values.reduce((sum, value) => sum + (value - mean) ** 2, 0) / values.length);
}
