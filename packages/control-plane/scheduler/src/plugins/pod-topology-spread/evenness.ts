/**
 * Scores nodes for `ScheduleAnyway` spread constraints. A node scores better if its topology domains have fewer
 * matching pods.
 */
import type { Pod } from '@flotilla/api';
import { findScoreBounds } from '../../framework/normalize.ts';
import { maxNodeScore } from '../../framework/plugin.ts';
import type { NodeTable } from '../../nodes/node-table.ts';
import { type PodsByRow, addByDomain } from '../../nodes/row-counts.ts';
import { noDomain } from '../../nodes/topology-domains.ts';
import { type Constraint, countedDomains, fullyLabeled, hostnameLabel } from './constraint.ts';

/** The data needed to compute one constraint's contribution to a node's score. */
interface Part {
  /**
   * The number of each node's topology domain, indexed by node table row. It is `noDomain` for a node without the
   * topology label.
   */
  readonly of: Int32Array;
  /** The number of matching pods, indexed by topology domain, or by node table row if `isByRow` is true. */
  readonly pods: Float64Array;
  readonly isByRow: boolean;
  /** The amount that each matching pod adds to a node's raw score. */
  readonly weight: number;
  readonly maxSkew: number;
  /** The lowest contribution that this constraint makes to the score of any scored node. */
  readonly least: number;
}

export interface Scoring {
  readonly parts: readonly Part[];
  /**
   * A mask, indexed by row, with 1 for each node that has the topology labels needed to be scored. Undefined if all
   * nodes are scored.
   */
  readonly labeled: Uint8Array | undefined;
}

export interface ScoringInput {
  readonly constraints: readonly Constraint[];
  /** If true, a node that lacks the topology label of any constraint scores 0. */
  readonly needsAllLabels: boolean;
  /** The node table rows of the feasible nodes. */
  readonly rows: Int32Array;
}

export function prepareSpreadScoring(
  pod: Pod,
  nodes: NodeTable,
  { constraints, needsAllLabels, rows }: ScoringInput,
): Scoring {
  const labeled = needsAllLabels ? fullyLabeled(nodes, constraints) : undefined;
  const scored = labeled ? rows.filter((row) => labeled[row] === 1) : rows;
  const parts = constraints.map((constraint): Part => {
    const { topologyKey, maxSkew, selection } = constraint;
    const { of, size, labeled: havingLabel } = nodes.domains(topologyKey);
    const byRow = nodes.countsOf(selection);
    // For the hostname label, pods are counted by node, even when several nodes share a hostname.
    const isByRow = topologyKey === hostnameLabel;
    const { pods, present } = isByRow
      ? { pods: columnOf(byRow, nodes.rowsEnd), present: scored.length }
      : emptyDomains(of, size, scored);
    if (!isByRow) addByDomain(pods, byRow, { of: countedDomains(pod, nodes, constraint, labeled) });
    // As in kube-scheduler, the weight of a pod grows with the logarithm of the number of domains.
    const weight = Math.log(present + 2);
    const allHaveLabel = needsAllLabels || havingLabel === nodes.nodeCount;
    const least = allHaveLabel ? findScoreBounds(pods).lowest * weight + (maxSkew - 1) : 0;
    return { of, pods, isByRow, weight, maxSkew, least };
  });
  return { parts, labeled };
}

function columnOf({ rows, pods }: PodsByRow, rowsEnd: number): Float64Array {
  const column = new Float64Array(rowsEnd);
  for (let i = 0; i < rows.length; i++) column[rows[i] ?? -1] = pods[i] ?? 0;
  return column;
}

/**
 * Returns the initial pod count of each topology domain, and the number of domains that contain one of the nodes in
 * `rows`. Those domains start at 0. All other domains are NaN, so they remain NaN when pods are added.
 */
function emptyDomains(of: Int32Array, size: number, rows: Int32Array): { pods: Float64Array; present: number } {
  const pods = new Float64Array(size).fill(NaN);
  let present = 0;
  for (let i = 0; i < rows.length && present < size; i++) {
    const domain = of[rows[i] ?? -1] ?? noDomain;
    if (domain === noDomain || pods[domain] === 0) continue;
    pods[domain] = 0;
    present++;
  }
  return { pods, present };
}

/** Returns one constraint's contribution to a node's raw score, or 0 if the node lacks the topology label. */
function partAt({ of, pods, isByRow, weight, maxSkew }: Part, row: number): number {
  const domain = of[row] ?? noDomain;
  return domain === noDomain ? 0 : (pods[isByRow ? row : domain] ?? 0) * weight + (maxSkew - 1);
}

/**
 * Returns a node's raw spread score, where lower is better. Returns NaN for a node that is excluded because it lacks a
 * topology label.
 */
export function unevennessAt({ parts, labeled }: Scoring, row: number): number {
  if (labeled?.[row] === 0) return NaN;
  let sum = 0;
  for (const part of parts) sum += partAt(part, row);
  return Math.round(sum);
}

/**
 * Returns true if, for every constraint, the node is in a domain with the fewest matching pods. No other node can then
 * have a better spread score.
 */
export function isEmptiest({ parts, labeled }: Scoring, row: number): boolean {
  return labeled?.[row] !== 0 && parts.every((part) => partAt(part, row) <= part.least);
}

/**
 * Normalizes raw spread scores in place to the range 0 to 100, inverting them so that the domain with the fewest
 * matching pods scores highest. NaN becomes 0.
 */
export function normalizeUnevenness(scores: Float64Array): void {
  const { lowest: least, highest: most } = findScoreBounds(scores);
  for (let i = 0; i < scores.length; i++) {
    const score = scores[i] ?? NaN;
    if (Number.isNaN(score)) scores[i] = 0;
    else scores[i] = most === 0 ? maxNodeScore : Math.trunc((maxNodeScore * (most + least - score)) / most);
  }
}
