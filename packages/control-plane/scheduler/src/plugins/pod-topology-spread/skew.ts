/**
 * Counts the matching pods in each topology domain for `DoNotSchedule` spread constraints. The filter uses the counts
 * to decide whether another pod would exceed `maxSkew`.
 */
import type { Pod } from '@flotilla/api';
import type { NodeTable } from '../../nodes/node-table.ts';
import { addByDomain } from '../../nodes/row-counts.ts';
import { type TopologyDomains, noDomain } from '../../nodes/topology-domains.ts';
import { type Constraint, countedDomains, fullyLabeled } from './constraint.ts';

export interface Skew {
  readonly constraint: Constraint;
  readonly domains: TopologyDomains;
  /** The number of matching pods on eligible nodes, indexed by domain number. */
  readonly counts: Float64Array;
  /** The lowest pod count of any domain, or 0 if there are fewer domains than `minDomains`. */
  readonly least: number;
}

/**
 * Counts the matching pods in each domain for every constraint. Only nodes that have the topology labels of all
 * constraints are included.
 */
export function computeSkews(pod: Pod, nodes: NodeTable, constraints: readonly Constraint[]): readonly Skew[] {
  const labeled = fullyLabeled(nodes, constraints);
  return constraints.map((constraint) => {
    const domains = nodes.domains(constraint.topologyKey);
    const of = countedDomains(pod, nodes, constraint, labeled);
    const counts = addByDomain(emptyCounts(of, domains.size), nodes.countsOf(constraint.selection), { of });
    return { constraint, domains, counts, least: leastOf(counts, constraint.minDomains) };
  });
}

/** Returns the initial pod count of each domain: 0 if the domain has an eligible node, and NaN otherwise. */
function emptyCounts(of: Int32Array, size: number): Float64Array {
  const counts = new Float64Array(size).fill(NaN);
  for (let row = 0, missing = size; row < of.length && missing > 0; row++) {
    const domain = of[row] ?? noDomain;
    if (domain === noDomain || counts[domain] === 0) continue;
    counts[domain] = 0;
    missing--;
  }
  return counts;
}

function leastOf(counts: Float64Array, minDomains: number): number {
  let least = Infinity;
  let domains = 0;
  for (let domain = 0; domain < counts.length; domain++) {
    const count = counts[domain] ?? NaN;
    if (Number.isNaN(count)) continue;
    domains++;
    if (count < least) least = count;
  }
  return domains < minDomains || domains === 0 ? 0 : least;
}
