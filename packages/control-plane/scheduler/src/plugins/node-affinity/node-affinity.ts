/**
 * The NodeAffinity plugin filters nodes by a pod's `nodeSelector` and required node affinity, and scores them by its
 * preferred node affinity. The configured `addedAffinity` applies to every pod of the profile, in addition to the pod's
 * own affinity.
 */
import {
  type Node,
  type NodeAffinity,
  type NodeMatcher,
  type Pod,
  namedNodes,
  requiredNodeMatcher,
  selectorMatcher,
  termMatcher,
} from '@flotilla/api';
import type { NodeHint } from '../../framework/cluster-event.ts';
import { normalizeProportional } from '../../framework/normalize.ts';
import type { Plugin } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';
import { oncePerSpec } from '../../nodes/lean-pod.ts';

const rejection: Rejection = { reasons: ["node(s) didn't match Pod's node affinity/selector"], resolvable: false };
const addedRejection: Rejection = {
  reasons: ["node(s) didn't match scheduler-enforced node affinity"],
  resolvable: false,
};

interface Preference {
  readonly matches: NodeMatcher;
  readonly weight: number;
}

export interface NodeAffinityArgs {
  readonly addedAffinity?: NodeAffinity | undefined;
}

const preferencesOf = (affinity: NodeAffinity | undefined): readonly Preference[] =>
  (affinity?.preferredDuringSchedulingIgnoredDuringExecution ?? []).map(({ preference, weight }) => ({
    matches: termMatcher(preference),
    weight,
  }));

export function nodeAffinity({ addedAffinity }: NodeAffinityArgs = {}): Plugin<NodeMatcher, readonly Preference[]> {
  const required = addedAffinity?.requiredDuringSchedulingIgnoredDuringExecution;
  const fitsAdded = required ? selectorMatcher(required) : (): boolean => true;
  const addedPreferences = preferencesOf(addedAffinity);
  const matches = (pod: Pod, node: Node): boolean => fitsAdded(node) && requiredNodeMatcher(pod.spec)?.(node) !== false;
  const nowMatches: NodeHint = (pod, { node }) => matches(pod, node);

  return {
    name: 'NodeAffinity',
    events: { nodeAdded: nowMatches, nodeLabelsChanged: nowMatches },
    signature: oncePerSpec((spec) =>
      namedNodes(spec) ? undefined : JSON.stringify([spec.nodeSelector, spec.affinity?.nodeAffinity]),
    ),
    preFilter({ spec }, nodes) {
      const state = requiredNodeMatcher(spec);
      if (!state) return required ? { outcome: 'filter', state: () => true } : { outcome: 'skip' };
      const names = namedNodes(spec);
      if (!names) return { outcome: 'filter', state };
      const rows = [...names].map((name) => nodes.rowOf(name)).filter((row) => row !== undefined);
      return { outcome: 'filter', state, rows };
    },
    filter(_pod, nodes, row, fitsOwn) {
      const node = nodes.node(row);
      if (!fitsAdded(node)) return addedRejection;
      return fitsOwn(node) ? undefined : rejection;
    },
    preScore({ spec }) {
      const state = [...preferencesOf(spec?.affinity?.nodeAffinity), ...addedPreferences];
      return state.length === 0 ? { outcome: 'skip' } : { outcome: 'score', state };
    },
    score(_pod, nodes, row, preferences) {
      const node = nodes.node(row);
      return preferences.reduce((sum, preference) => sum + (preference.matches(node) ? preference.weight : 0), 0);
    },
    normalizeScore: normalizeProportional,
  };
}
