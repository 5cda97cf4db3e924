/** Reports the pod count and the CPU and memory usage of each node in a node table. */
import type { NodeTable } from '../nodes/node-table.ts';

export interface ResourceUsage {
  readonly requested: number;
  readonly allocatable: number;
}

export interface NodeUsage {
  readonly node: string;
  readonly pods: number;
  /** The node's requested and allocatable CPU, in millicores. */
  readonly cpu: ResourceUsage;
  /** The node's requested and allocatable memory, in bytes. */
  readonly memory: ResourceUsage;
}

export function computeNodeUsage(nodes: NodeTable): readonly NodeUsage[] {
  return [...nodes.rows()].map((row) => {
    const of = (resource: string): ResourceUsage => ({
      requested: nodes.resource(resource)?.requested[row] ?? 0,
      allocatable: nodes.resource(resource)?.allocatable[row] ?? 0,
    });
    return { node: nodes.nameOf(row), pods: nodes.podCount(row), cpu: of('cpu'), memory: of('memory') };
  });
}
