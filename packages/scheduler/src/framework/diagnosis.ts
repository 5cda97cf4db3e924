/** The refusals of all nodes in one sentence, in Kubernetes' words. */
import type { NodeTable } from '../nodes/node-table.ts';
import type { Diagnosis, Refusal } from './rejection.ts';

export function diagnosisOf(nodes: NodeTable, refusalOf: (row: number) => Refusal | undefined): Diagnosis {
  const refusals: (Refusal | undefined)[] = [];
  const rejectedBy = new Set<string>();
  for (const row of nodes.rows()) {
    const refusal = refusalOf(row);
    refusals[row] = refusal;
    if (refusal) rejectedBy.add(refusal.plugin);
  }
  return { message: countedReasons(nodes.nodeCount, refusals), rejectedBy, refusals };
}

/** The diagnosis of a pod that a preFilter refused. The cause lies in the pod, so the message counts no nodes for it. */
export function diagnosisOfAll(nodes: NodeTable, refusal: Refusal): Diagnosis {
  const diagnosis = diagnosisOf(nodes, () => refusal);
  const { nodeCount } = nodes;
  return nodeCount === 0 ? diagnosis : { ...diagnosis, message: sentenceOf(nodeCount, refusal.rejection.reasons) };
}

const sentenceOf = (nodeCount: number, causes: readonly string[]): string =>
  `0/${nodeCount} nodes are available: ${causes.join(', ')}.`;

/** `0/5 nodes are available: 2 Insufficient cpu, 3 node(s) were unschedulable.` */
export function countedReasons(nodeCount: number, refusals: Iterable<Refusal | undefined>): string {
  if (nodeCount === 0) return 'no nodes available to schedule pods';
  const counts = new Map<string, number>();
  for (const refusal of refusals) {
    for (const reason of refusal?.rejection.reasons ?? []) counts.set(reason, (counts.get(reason) ?? 0) + 1);
  }
  const causes = [...counts].map(([reason, nodes]) => `${nodes} ${reason}`).sort();
  return sentenceOf(nodeCount, causes);
}
