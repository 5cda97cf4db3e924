/**
 * The TaintToleration plugin filters out nodes with a NoSchedule or NoExecute taint that the pod does not tolerate.
 * Among the remaining nodes, it prefers those with fewer untolerated PreferNoSchedule taints.
 */
import { stringifyExactJson } from '@flotilla/base';
import { type Pod, type Taint, type Toleration, tolerates } from '@flotilla/api';
import type { NodeHint } from '../../framework/cluster-event.ts';
import { normalizeInverted } from '../../framework/normalize.ts';
import type { Plugin } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';
import { oncePerSpec } from '../../nodes/lean-pod.ts';

const rejection: Rejection = { reasons: ['node(s) had untolerated taint(s)'], resolvable: false };

const forbids = ({ effect }: Taint): boolean => effect === 'NoSchedule' || effect === 'NoExecute';
const discourages = ({ effect }: Taint): boolean => effect === 'PreferNoSchedule';

function isKeptOut({ spec }: Pod, taints: readonly Taint[]): boolean {
  return taints.some((taint) => forbids(taint) && !tolerates(spec?.tolerations ?? [], taint));
}

const nowTolerated: NodeHint = (pod, { node }) => !isKeptOut(pod, node.spec?.taints ?? []);

export const taintToleration: Plugin<undefined, readonly Toleration[]> = {
  name: 'TaintToleration',
  events: { nodeAdded: nowTolerated, nodeTaintsChanged: nowTolerated },
  signature: oncePerSpec(({ tolerations = [] }) => stringifyExactJson(tolerations)),
  filter: (pod, nodes, row) => (isKeptOut(pod, nodes.taints(row)) ? rejection : undefined),
  preScore({ spec }) {
    const mayMatter = ({ effect = '' }: Toleration): boolean => effect === '' || effect === 'PreferNoSchedule';
    return { outcome: 'score', state: (spec?.tolerations ?? []).filter(mayMatter) };
  },
  score: (_pod, nodes, row, tolerations) =>
    nodes.taints(row).filter((taint) => discourages(taint) && !tolerates(tolerations, taint)).length,
  normalizeScore: normalizeInverted,
};
