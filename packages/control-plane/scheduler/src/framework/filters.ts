/** The filters of a profile, prepared for one pod, and the function that runs them on one node. */
import type { Pod } from '@flotilla/api';
import type { NodeTable } from '../nodes/node-table.ts';
import type { AnyPlugin, Plugin } from './plugin.ts';
import type { PluginRejection, Rejection } from './rejection.ts';

/** A filter with the state that its preFilter made for the pod. */
export interface ReadyFilter {
  readonly plugin: AnyPlugin;
  readonly state: unknown;
}

export type PreparedFilters =
  /** `rows`: the only nodes that may fit; undefined for all. */
  | {
      readonly outcome: 'ask';
      readonly filters: readonly ReadyFilter[];
      readonly rows: ReadonlySet<number> | undefined;
    }
  /** No node can take the pod. */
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

/** A node that a preFilter did not name is refused in the name of that plugin, before any other filter is asked. */
function rejectingOthers({ name }: AnyPlugin, rows: ReadonlySet<number>): ReadyFilter {
  const rejection: Rejection = { reasons: [`node(s) didn't satisfy plugin(s) [${name}]`], resolvable: false };
  const plugin: Plugin = { name, filter: (_pod, _nodes, row) => (rows.has(row) ? undefined : rejection) };
  return { plugin, state: undefined };
}

/** @returns the first rejection, in the order of the profile; undefined when the node can take the pod */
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
