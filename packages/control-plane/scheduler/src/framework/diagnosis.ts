/** Summarizes why each node rejected a pod, in one message with the same wording as kube-scheduler's. */
import type { NodeTable } from '../nodes/node-table.ts';
import type { Diagnosis, PluginRejection } from './rejection.ts';

export function diagnoseRejections(
  nodes: NodeTable,
  rejectionOf: (row: number) => PluginRejection | undefined,
): Diagnosis {
  const rejections: (PluginRejection | undefined)[] = [];
  const rejectedBy = new Set<string>();
  let isError = false;
  let plugin: string | undefined;
  for (let row = 0; row < nodes.rowsEnd; row++) {
    if (!nodes.isCandidate(row)) continue;
    const rejection = rejectionOf(row);
    rejections[row] = rejection;
    if (rejection && rejection.plugin !== plugin) rejectedBy.add((plugin = rejection.plugin));
    isError ||= rejection?.rejection.isError === true;
  }
  return { message: countedReasons(nodes.nodeCount, rejections), rejectedBy, rejections, isError };
}

/**
 * Builds the diagnosis for a pod that a preFilter plugin rejected for all nodes. The cause is in the pod itself, so the
 * message lists the reasons without a node count in front of each.
 */
export function diagnosisOfAll(nodes: NodeTable, rejection: PluginRejection): Diagnosis {
  const diagnosis = diagnoseRejections(nodes, () => rejection);
  const { nodeCount } = nodes;
  return nodeCount === 0 ? diagnosis : { ...diagnosis, message: sentenceOf(nodeCount, rejection.rejection.reasons) };
}

const sentenceOf = (nodeCount: number, causes: readonly string[]): string =>
  `0/${nodeCount} nodes are available: ${causes.join(', ')}.`;

/**
 * Builds the message that counts the nodes for each rejection reason, for example `0/5 nodes are available: 2
 * Insufficient cpu, 3 node(s) were unschedulable.`
 */
export function countedReasons(nodeCount: number, rejections: Iterable<PluginRejection | undefined>): string {
  if (nodeCount === 0) return 'no nodes available to schedule pods';
  const counts = new Map<string, number>();
  for (const rejection of rejections) {
    for (const reason of rejection?.rejection.reasons ?? []) counts.set(reason, (counts.get(reason) ?? 0) + 1);
  }
  const causes = [...counts].map(([reason, nodes]) => `${nodes} ${reason}`).sort();
  return sentenceOf(nodeCount, causes);
}
