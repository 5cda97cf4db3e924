/** ScheduleAnyway constraints with their counts: which domain has the fewest pods of the group. */
import type { Pod } from '@flotilla/api';
import { findScoreBounds } from '../../framework/normalize.ts';
import { maxNodeScore } from '../../framework/plugin.ts';
import type { NodeTable } from '../../nodes/node-table.ts';
import { type PodsByRow, addByDomain } from '../../nodes/row-counts.ts';
import { noDomain } from '../../nodes/topology-domains.ts';
import { type Constraint, countedDomains, fullyLabeled, hostnameLabel } from './constraint.ts';

/** One constraint's part of a node's score. */
interface Part {
  /** Row → its domain; `noDomain` for nodes without the label. */
  readonly of: Int32Array;
  /** The pods of each domain; with `isByRow`, of each row. */
  readonly pods: Float64Array;
  readonly isByRow: boolean;
  /** The weight of one pod. */
  readonly weight: number;
  readonly maxSkew: number;
  /** The lowest value of this part among the nodes that are scored. */
  readonly least: number;
}

export interface Scoring {
  readonly parts: readonly Part[];
  /** Row → 1 for the nodes that take part; undefined when all do. */
  readonly labeled: Uint8Array | undefined;
}

export interface ScoringInput {
  readonly constraints: readonly Constraint[];
  /** Whether a node that lacks a label of the constraints gets nothing. */
  readonly needsAllLabels: boolean;
  /** The nodes that fit. */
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
    // With more domains, each pod weighs more.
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

/** The domains of the given rows start with 0 pods. All other domains are NaN, and stay NaN. */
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

/** A node's part of the score; a node without the label has none. */
function partAt({ of, pods, isByRow, weight, maxSkew }: Part, row: number): number {
  const domain = of[row] ?? noDomain;
  return domain === noDomain ? 0 : (pods[isByRow ? row : domain] ?? 0) * weight + (maxSkew - 1);
}

/** The lower the better; NaN for a node that takes no part. */
export function unevennessAt({ parts, labeled }: Scoring, row: number): number {
  if (labeled?.[row] === 0) return NaN;
  let sum = 0;
  for (const part of parts) sum += partAt(part, row);
  return Math.round(sum);
}

/** Whether the node is in an emptiest domain of every constraint, so that no node has a lower unevenness. */
export function isEmptiest({ parts, labeled }: Scoring, row: number): boolean {
  return labeled?.[row] !== 0 && parts.every((part) => partAt(part, row) <= part.least);
}

/** The emptiest domain gets the highest score. */
export function normalizeUnevenness(scores: Float64Array): void {
  const { lowest: least, highest: most } = findScoreBounds(scores);
  for (let i = 0; i < scores.length; i++) {
    const score = scores[i] ?? NaN;
    if (Number.isNaN(score)) scores[i] = 0;
    else scores[i] = most === 0 ? maxNodeScore : Math.trunc((maxNodeScore * (most + least - score)) / most);
  }
}
