/**
 * Implements the scoring strategies of NodeResourcesFit, which convert a node's resource utilization to a score. They
 * use the same integer arithmetic as Kubernetes.
 */
import { maxNodeScore } from '../../framework/plugin.ts';
import type { NodeTable } from '../../nodes/node-table.ts';
import type { Requests } from '../../nodes/pod-requests.ts';

export interface WeightedResource {
  readonly name: string;
  readonly weight: number;
}

/** A point on the piecewise linear function that maps utilization (0 to 100) to a score (0 to 10). */
export interface ShapePoint {
  readonly utilization: number;
  readonly score: number;
}

export type ScoringStrategy =
  | { readonly type: 'LeastAllocated' | 'MostAllocated'; readonly resources: readonly WeightedResource[] }
  | {
      readonly type: 'RequestedToCapacityRatio';
      readonly resources: readonly WeightedResource[];
      readonly shape: readonly ShapePoint[];
    };

/** The resources that are scored by default, as in Kubernetes: CPU and memory with equal weight. */
export const defaultResources: readonly WeightedResource[] = [
  { name: 'cpu', weight: 1 },
  { name: 'memory', weight: 1 },
];

/** The used and allocatable amounts of one resource on a node, assuming that the pod is placed there. */
export interface Use {
  readonly used: number;
  readonly allocatable: number;
}

const usedByAll = new Set(['cpu', 'memory', 'ephemeral-storage']);

/**
 * Returns true if a resource contributes to a pod's node scores. CPU, memory and ephemeral storage always do. Other
 * resources, such as devices, do only if the pod requests them.
 */
export const isScored = (resource: string, requests: Requests): boolean =>
  usedByAll.has(resource) || (requests.get(resource) ?? 0) > 0;

/**
 * Returns the usage of a resource on a node, including the pod's request. Returns undefined if the node does not offer
 * the resource or the resource is not scored for this pod.
 */
function useOf(nodes: NodeTable, row: number, resource: string, requests: Requests): Use | undefined {
  const column = nodes.resource(resource);
  const allocatable = column?.allocatable[row] ?? 0;
  if (allocatable === 0 || !isScored(resource, requests)) return undefined;
  return { used: (column?.scoring[row] ?? 0) + (requests.get(resource) ?? 0), allocatable };
}

function scoreOf(strategy: ScoringStrategy, { used, allocatable }: Use): number {
  switch (strategy.type) {
    case 'LeastAllocated':
      return used > allocatable ? 0 : Math.trunc(((allocatable - used) * maxNodeScore) / allocatable);
    case 'MostAllocated':
      return Math.trunc((Math.min(used, allocatable) * maxNodeScore) / allocatable);
    case 'RequestedToCapacityRatio':
      return shapeScore(strategy.shape, { used, allocatable });
  }
}

/**
 * Returns the score for a utilization by interpolating linearly between the points of `shape`. The points' scores (0 to
 * 10) are scaled to node scores (0 to 100).
 */
export function shapeScore(shape: readonly ShapePoint[], { used, allocatable }: Use): number {
  const utilization = used >= allocatable ? 100 : Math.trunc((used * 100) / allocatable);
  const scale = maxNodeScore / 10;
  const after = shape.findIndex((point) => utilization <= point.utilization);
  const to = shape[after];
  if (!to) return (shape.at(-1)?.score ?? 0) * scale;
  const from = shape[after - 1];
  if (!from) return to.score * scale;
  const rise = (to.score - from.score) * scale * (utilization - from.utilization);
  return from.score * scale + Math.trunc(rise / (to.utilization - from.utilization));
}

/**
 * Returns a node's score under `strategy`, which is the weighted average of its scores for each resource.
 * @param requests the pod's scoring requests, which include defaults for CPU and memory
 */
export function strategyScore(strategy: ScoringStrategy, nodes: NodeTable, row: number, requests: Requests): number {
  let sum = 0;
  let weights = 0;
  for (const { name, weight } of strategy.resources) {
    const use = useOf(nodes, row, name, requests);
    if (!use) continue;
    const score = scoreOf(strategy, use);
    // Kubernetes leaves resources with score 0 out of the average, but only for this strategy.
    if (strategy.type === 'RequestedToCapacityRatio' && score === 0) continue;
    sum += score * weight;
    weights += weight;
  }
  if (weights === 0) return 0;
  return strategy.type === 'RequestedToCapacityRatio' ? Math.round(sum / weights) : Math.trunc(sum / weights);
}
