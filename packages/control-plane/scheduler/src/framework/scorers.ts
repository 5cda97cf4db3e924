/** Prepares a profile's scoring plugins for one pod, and runs them on the feasible nodes. */
import type { Pod } from '@flotilla/api';
import type { NodeTable } from '../nodes/node-table.ts';
import type { AnyPlugin, PreScoreResult } from './plugin.ts';
import type { WeightedPlugin } from './profile.ts';

/** A scoring plugin together with the state that its preScore computed for the pod. */
export interface ReadyScorer {
  readonly plugin: AnyPlugin;
  readonly weight: number;
  readonly state: unknown;
}

const withoutState: PreScoreResult<unknown> = { outcome: 'score', state: undefined };

/**
 * Runs preScore for each scoring plugin, and returns the plugins that did not skip the pod.
 * @param fitting returns the rows of the feasible nodes
 */
export function prepareScorers(
  pod: Pod,
  nodes: NodeTable,
  plugins: readonly Required<WeightedPlugin>[],
  fitting: () => Int32Array,
): readonly ReadyScorer[] {
  const scorers: ReadyScorer[] = [];
  for (const { plugin, weight } of plugins) {
    if (!plugin.score) continue;
    const prepared = plugin.preScore?.(pod, nodes, fitting) ?? withoutState;
    if (prepared.outcome === 'score') scorers.push({ plugin, weight, state: prepared.state });
  }
  return scorers;
}

/** Runs one scoring plugin on `rows`, and stores the raw score of `rows[i]` in `scores[i]`. */
export function writeScores(
  { plugin, state }: ReadyScorer,
  { pod, nodes }: { readonly pod: Pod; readonly nodes: NodeTable },
  rows: Int32Array,
  scores: Float64Array,
): void {
  const { score } = plugin;
  for (let i = 0; i < rows.length; i++) scores[i] = score?.call(plugin, pod, nodes, rows[i] ?? -1, state) ?? 0;
}
