/**
 * Prepares a profile's filter plugins for one pod by running their preFilter step, and runs the prepared filters on a
 * node.
 */
import type { Pod } from '@flotilla/api';
import type { NodeTable } from '../nodes/node-table.ts';
import type { AnyPlugin, Plugin } from './plugin.ts';
import type { PluginRejection, Rejection } from './rejection.ts';

/** A filter plugin together with the state that its preFilter computed for the pod. */
export interface ReadyFilter {
  readonly plugin: AnyPlugin;
  readonly state: unknown;
}

export type PreparedFilters =
  /** The filters must be run on each node. If `rows` is set, only those nodes can be feasible. */
  | {
      readonly outcome: 'ask';
      readonly filters: readonly ReadyFilter[];
      readonly rows: ReadonlySet<number> | undefined;
    }
  /** A preFilter rejected the pod for all nodes. */
  | { readonly outcome: 'rejected'; readonly rejection: PluginRejection };

export function prepareFilters(pod: Pod, nodes: NodeTable, plugins: readonly AnyPlugin[]): PreparedFilters {
  const filters: ReadyFilter[] = [];
  let rows: ReadonlySet<number> | undefined;
  for (const plugin of plugins) {
    const result = plugin.preFilter?.(pod, nodes) ?? { outcome: 'filter', state: undefined };
    if (result.outcome === 'skip') continue;
    if (result.outcome === 'reject') {
      return { outcome: 'rejected', rejection: { plugin: plugin.name, rejection: result.rejection } };
    }
    if (plugin.filter) filters.push({ plugin, state: result.state });
    if (!result.rows) continue;
    rows = new Set(rows ? result.rows.filter((row) => rows?.has(row)) : result.rows);
    filters.unshift(rejectingOthers(plugin, new Set(result.rows)));
  }
  return { outcome: 'ask', filters, rows };
}

/**
 * Returns a filter that rejects every node outside the `rows` that a plugin's preFilter returned. The rejection is
 * attributed to that plugin. This filter runs before all other filters.
 */
function rejectingOthers({ name }: AnyPlugin, rows: ReadonlySet<number>): ReadyFilter {
  const rejection: Rejection = { reasons: [`node(s) didn't satisfy plugin(s) [${name}]`], resolvable: false };
  const plugin: Plugin = { name, filter: (_pod, _nodes, row) => (rows.has(row) ? undefined : rejection) };
  return { plugin, state: undefined };
}

/**
 * Runs the prepared filters on one node, in the order of the profile.
 * @returns the first rejection, or undefined if the pod fits on the node
 */
export function runFilters(
  filters: readonly ReadyFilter[],
  pod: Pod,
  nodes: NodeTable,
  row: number,
): PluginRejection | undefined {
  for (const { plugin, state } of filters) {
    const rejection = plugin.filter?.(pod, nodes, row, state);
    if (rejection) return { plugin: plugin.name, rejection };
  }
  return undefined;
}
