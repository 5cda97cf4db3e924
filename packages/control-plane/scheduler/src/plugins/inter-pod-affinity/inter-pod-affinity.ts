/**
 * The InterPodAffinity plugin implements pod affinity and anti-affinity. It also honors the terms of pods that are
 * already placed: a placed pod's anti-affinity keeps matching new pods out of its topology domain.
 */
import type { Pod } from '@flotilla/api';
import type { EventsOfInterest } from '../../framework/cluster-event.ts';
import { findScoreBounds } from '../../framework/normalize.ts';
import { type Plugin, type PluginContext, maxNodeScore } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';
import type { NodeTable } from '../../nodes/node-table.ts';
import { type PodTerm, termSelects } from '../../nodes/pod-term.ts';
import { type PodsByRow, addByDomain } from '../../nodes/row-counts.ts';
import { noDomain } from '../../nodes/topology-domains.ts';
import { incomingTerms, selectPodsByTerms } from './incoming-terms.ts';

const noFriends: Rejection = {
  reasons: ["node(s) didn't match pod affinity rules"],
  resolvable: false,
  remedy: "it needs a pod in the same topology domain that matches the pod's affinity",
};
const antiAffinityRejection: Rejection = {
  reasons: ["node(s) didn't match pod anti-affinity rules"],
  resolvable: true,
  remedy: "the pods in its topology domain that match the pod's anti-affinity would have to leave",
};
const foeOfOthers: Rejection = {
  reasons: ["node(s) didn't satisfy existing pods anti-affinity rules"],
  resolvable: true,
  remedy: 'the pods in its topology domain whose anti-affinity matches this pod would have to leave',
};

export interface InterPodAffinityArgs {
  /**
   * The score that a topology domain gains for each pod in it whose required affinity matches the pod being scheduled.
   * Default: 1.
   */
  readonly hardPodAffinityWeight?: number | undefined;
  /**
   * If true, skips scoring for a pod that has no preferred affinity or anti-affinity terms. For a pod that has such
   * terms, the terms of placed pods are still scored.
   */
  readonly ignorePreferredTermsOfExistingPods?: boolean | undefined;
}

/** The number of matching pods, or the sum of their weights, in each domain of one topology label. */
interface Neighbors {
  /** The number of each node's topology domain, indexed by node table row. */
  readonly of: Int32Array;
  /** The pod count or weighted sum of each domain, indexed by domain number. */
  readonly sums: Float64Array;
}

interface State {
  /**
   * The counts of matching pods for each required affinity term. A node passes only if its domain has a matching pod
   * for every term.
   */
  readonly near: readonly Neighbors[];
  /**
   * True if the pod matches its own required affinity and no placed pod does. The pod may then be scheduled without a
   * match, because otherwise the first of several pods that require each other could never be placed.
   */
  readonly mayBegin: boolean;
  readonly away: readonly Neighbors[];
  readonly forbidden: readonly Neighbors[];
}

function sumAt({ of, sums }: Neighbors, row: number): number {
  const domain = of[row] ?? noDomain;
  return domain === noDomain ? 0 : (sums[domain] ?? 0);
}

const has = (neighbors: Neighbors, row: number): boolean => sumAt(neighbors, row) > 0;

function noNeighbors(nodes: NodeTable, topologyKey: string): Neighbors {
  const { of, size } = nodes.domains(topologyKey);
  return { of, sums: new Float64Array(size) };
}

export function interPodAffinity(
  { namespaces }: Pick<PluginContext, 'namespaces'>,
  { hardPodAffinityWeight = 1, ignorePreferredTermsOfExistingPods = false }: InterPodAffinityArgs = {},
): Plugin<State, readonly Neighbors[]> {
  const selectsPod = (term: PodTerm, pod: Pod): boolean => termSelects(term, pod, namespaces.labelsOf);
  const events: EventsOfInterest = {
    nodeAdded: () => true,
    nodeRemoved: () => true,
    nodeLabelsChanged: () => true,
    namespaceLabelsChanged: () => true,
    podPlaced: (pod, event) => incomingTerms(pod).requiredNear.some((term) => selectsPod(term, event.pod)),
    // Removing a pod can unblock the waiting pod if the anti-affinity of either pod kept them apart. It can also help
    // if the removed pod was the last one that matched the waiting pod's required affinity. A pod that matches its own
    // affinity may be scheduled when no other pod matches it.
    podRemoved: (pod, event) =>
      incomingTerms(pod).requiredAway.some((term) => selectsPod(term, event.pod)) ||
      incomingTerms(event.pod).requiredAway.some((term) => selectsPod(term, pod)) ||
      incomingTerms(pod).requiredNear.some((term) => selectsPod(term, pod) && selectsPod(term, event.pod)),
  };

  return {
    name: 'InterPodAffinity',
    events,
    preFilter(pod, nodes) {
      const { requiredNear, requiredAway } = incomingTerms(pod);
      const neighbors = (topologyKey: string, byRow: PodsByRow): Neighbors => {
        const { of, sums } = noNeighbors(nodes, topologyKey);
        return { of, sums: addByDomain(sums, byRow, { of }) };
      };
      const forbidden: Neighbors[] = [];
      nodes.terms.candidates(pod, (term) => {
        if (term.role === 'forbids' && selectsPod(term, pod)) forbidden.push(neighbors(term.topologyKey, term.byRow));
      });
      if (forbidden.length + requiredNear.length + requiredAway.length === 0) return { outcome: 'skip' };
      const friends =
        requiredNear.length === 0 ? undefined : nodes.countsOf(selectPodsByTerms(requiredNear, namespaces));
      const near = friends ? requiredNear.map(({ topologyKey }) => neighbors(topologyKey, friends)) : [];
      const mayBegin =
        near.every(({ sums }) => sums.every((sum) => sum === 0)) && requiredNear.every((term) => selectsPod(term, pod));
      const away = requiredAway.map((term) =>
        neighbors(term.topologyKey, nodes.countsOf(selectPodsByTerms([term], namespaces))),
      );
      return { outcome: 'filter', state: { near, mayBegin, away, forbidden } };
    },
    filter(_pod, _nodes, row, { near, mayBegin, away, forbidden }) {
      for (const friends of near) {
        if ((friends.of[row] ?? noDomain) === noDomain || !(mayBegin || has(friends, row))) return noFriends;
      }
      for (const others of away) if (has(others, row)) return antiAffinityRejection;
      for (const others of forbidden) if (has(others, row)) return foeOfOthers;
      return undefined;
    },
    preScore(pod, nodes) {
      const { preferred } = incomingTerms(pod);
      if (ignorePreferredTermsOfExistingPods && preferred.length === 0) return { outcome: 'skip' };
      const byLabel = new Map<string, Neighbors>();
      const weigh = (topologyKey: string, byRow: PodsByRow, weight: number): void => {
        if (byRow.rows.length === 0 || weight === 0) return;
        const neighbors = byLabel.get(topologyKey) ?? noNeighbors(nodes, topologyKey);
        byLabel.set(topologyKey, neighbors);
        addByDomain(neighbors.sums, byRow, { of: neighbors.of, weight });
      };
      for (const { term, weight } of preferred) {
        weigh(term.topologyKey, nodes.countsOf(selectPodsByTerms([term], namespaces)), weight);
      }
      nodes.terms.candidates(pod, (term) => {
        if (term.role === 'forbids' || !selectsPod(term, pod)) return;
        weigh(term.topologyKey, term.byRow, term.role === 'requires' ? hardPodAffinityWeight : term.weight);
      });
      return byLabel.size === 0 ? { outcome: 'skip' } : { outcome: 'score', state: [...byLabel.values()] };
    },
    score(_pod, _nodes, row, neighbors) {
      let score = 0;
      for (const ofLabel of neighbors) score += sumAt(ofLabel, row);
      return score;
    },
    normalizeScore: stretch,
  };
}

/**
 * Scales the scores linearly in place so that the lowest becomes 0 and the highest 100. If all scores are equal, they
 * become 0.
 */
function stretch(scores: Float64Array): void {
  const { lowest, highest } = findScoreBounds(scores);
  const range = highest - lowest;
  for (let i = 0; i < scores.length; i++) {
    scores[i] = range === 0 ? 0 : Math.trunc(maxNodeScore * (((scores[i] ?? 0) - lowest) / range));
  }
}
