/** The scoring plugins of a profile, made ready for one pod. */
import type { Pod } from '@flotilla/api';
import type { NodeTable } from '../nodes/node-table.ts';
import type { AnyPlugin, PreScoreResult } from './plugin.ts';
import type { WeightedPlugin } from './profile.ts';

/** A scoring plugin with the state that its preScore made for the pod. */
export interface ReadyScorer {
  readonly plugin: AnyPlugin;
  readonly weight: number;
  readonly state: unknown;
}

const withoutState: PreScoreResult<unknown> = { outcome: 'score', state: undefined };

/** @param fitting gives the nodes that fit */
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

/** Puts the raw score of each row at the row's index. */
export function writeScores(
  { plugin, state }: ReadyScorer,
  { pod, nodes }: { readonly pod: Pod; readonly nodes: NodeTable },
  rows: Int32Array,
  scores: Float64Array,
): void {
  const { score } = plugin;
  for (let i = 0; i < rows.length; i++) scores[i] = score?.call(plugin, pod, nodes, rows[i] ?? -1, state) ?? 0;
}
