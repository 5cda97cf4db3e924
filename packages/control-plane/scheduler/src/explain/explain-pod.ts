/**
 * Explains how every node is evaluated for one pod: why the node rejects the pod, or which score each plugin gives the
 * node.
 */
import type { Pod } from '@flotilla/api';
import { keyOf } from '@flotilla/api-client';
import { systemRandomness } from '@flotilla/base';
import { runFilters, prepareFilters } from '../framework/filters.ts';
import { Nominations } from '../framework/nominations.ts';
import type { Profile } from '../framework/profile.ts';
import type { PluginRejection } from '../framework/rejection.ts';
import { SchedulingCycles } from '../framework/scheduling-cycle.ts';
import { prepareScorers, writeScores } from '../framework/scorers.ts';
import type { NodeTable } from '../nodes/node-table.ts';

export interface PluginScore {
  readonly plugin: string;
  readonly weight: number;
  /** The plugin's normalized score for the node, from 0 to 100, before the weight is applied. */
  readonly score: number;
}

export type NodeExplanation =
  | { readonly node: string; readonly outcome: 'rejects'; readonly rejection: PluginRejection }
  | {
      readonly node: string;
      readonly outcome: 'fits';
      readonly scores: readonly PluginScore[];
      readonly total: number;
    };

/**
 * Runs the profile's filters and scorers for a pod and returns the result for every node. Feasible nodes come first,
 * sorted by descending score. A pod that is already bound is removed from `nodes` and evaluated as if it were new.
 */
export function explainPod(
  pod: Pod,
  nodes: NodeTable,
  profile: Profile,
  nominations = new Nominations(),
): readonly NodeExplanation[] {
  const { plugins } = profile;
  const { nodeName: _chosen, ...spec } = pod.spec;
  const coming: Pod = { ...pod, spec };
  nodes.removePod(keyOf(pod));
  const prepared = prepareFilters(
    coming,
    nodes,
    plugins.map(({ plugin }) => plugin),
  );
  const askBesideNominated = new SchedulingCycles({
    nodes,
    profile,
    nominations,
    randomness: systemRandomness,
  }).checkFor(coming);
  const rejectionOf = (row: number): PluginRejection | undefined => {
    if (prepared.outcome === 'rejected') return prepared.rejection;
    const isNominated = nominations.placesBefore(coming, nodes, row).length > 0;
    return isNominated ? askBesideNominated(row) : runFilters(prepared.filters, coming, nodes, row);
  };
  const rejected: NodeExplanation[] = [];
  const fitting: number[] = [];
  for (const row of nodes.rows()) {
    const rejection = rejectionOf(row);
    if (rejection) rejected.push({ node: nodes.nameOf(row), outcome: 'rejects', rejection });
    else fitting.push(row);
  }

  const rows = Int32Array.from(fitting);
  const parts = prepareScorers(coming, nodes, plugins, () => rows).map((scorer) => {
    const { plugin, weight } = scorer;
    const scores = new Float64Array(rows.length);
    writeScores(scorer, { pod: coming, nodes }, rows, scores);
    plugin.normalizeScore?.(scores);
    return { plugin: plugin.name, weight, scores };
  });
  const scored = fitting.map((row, i) => {
    const scores = parts.map(({ plugin, weight, scores: all }) => ({ plugin, weight, score: all[i] ?? 0 }));
    const total = scores.reduce((sum, { weight, score }) => sum + weight * score, 0);
    return { node: nodes.nameOf(row), outcome: 'fits' as const, scores, total };
  });
  return [...scored.sort((a, b) => b.total - a.total), ...rejected];
}
