/**
 * The PodTopologySpread plugin spreads matching pods evenly across topology domains such as zones or nodes.
 * `DoNotSchedule` constraints filter nodes and `ScheduleAnyway` constraints score them. A pod without constraints gets
 * the default constraints, which count the pods of its Services and controller.
 */
import type { LabelRequirements, Pod } from '@flotilla/api';
import type { Plugin } from '../../framework/plugin.ts';
import type { Rejection } from '../../framework/rejection.ts';
import { type PodSelection, selectsPod } from '../../nodes/pod-counts.ts';
import { noDomain } from '../../nodes/topology-domains.ts';
import {
  type Constraint,
  type DefaultConstraint,
  type WhenUnsatisfiable,
  defaultConstraints,
  ownConstraints,
  systemDefaults,
} from './constraint.ts';
import { type Scoring, isEmptiest, normalizeUnevenness, prepareSpreadScoring, unevennessAt } from './evenness.ts';
import { type Skew, computeSkews } from './skew.ts';

const uneven: Rejection = {
  reasons: ["node(s) didn't match pod topology spread constraints"],
  resolvable: true,
  remedy: 'the pod needs a larger maxSkew, or capacity in a domain with fewer matching pods',
};
const unlabeled: Rejection = {
  reasons: ["node(s) didn't match pod topology spread constraints (missing required label)"],
  resolvable: false,
};

export interface PodTopologySpreadArgs {
  /** The constraints for pods that define none. Default: `systemDefaults`, which spreads across nodes and zones. */
  readonly defaultConstraints?: readonly DefaultConstraint[] | undefined;
}

export interface PodTopologySpreadOptions {
  /** Returns the combined selectors of a pod's Services and controller, or undefined if the pod has neither. */
  readonly groupSelector: (pod: Pod) => LabelRequirements | undefined;
}

export function podTopologySpread(
  { groupSelector }: PodTopologySpreadOptions,
  { defaultConstraints: configured }: PodTopologySpreadArgs = {},
): Plugin<readonly Skew[], Scoring> {
  const defaults = configured ?? systemDefaults;
  const constraintsOf = (pod: Pod, kind: WhenUnsatisfiable): readonly Constraint[] => {
    if ((pod.spec.topologySpreadConstraints ?? []).length > 0) return ownConstraints(pod, kind);
    const ofKind = defaults.filter(({ whenUnsatisfiable }) => whenUnsatisfiable === kind);
    const selector = ofKind.length === 0 ? undefined : groupSelector(pod);
    return selector ? defaultConstraints(pod, selector, ofKind) : [];
  };
  /**
   * Caches the pod selections of each pending pod's constraints, because the queueing hints run for every pending pod
   * on every binding.
   */
  const countedBy = new WeakMap<Pod, readonly PodSelection[]>();
  /** Returns true if the pod in the event matches one of the pending pod's `DoNotSchedule` constraints. */
  const isCounted = (pod: Pod, event: { readonly pod: Pod }): boolean => {
    const selections =
      countedBy.get(pod) ??
      constraintsOf(pod, 'DoNotSchedule').map(({ selection }) => ({ ...selection, countsTerminating: true }));
    countedBy.set(pod, selections);
    return selections.some((selection) => selectsPod(selection, event.pod));
  };

  return {
    name: 'PodTopologySpread',
    events: {
      nodeAdded: () => true,
      nodeRemoved: () => true,
      nodeLabelsChanged: () => true,
      nodeTaintsChanged: () => true,
      podPlaced: isCounted,
      podRemoved: isCounted,
    },
    preFilter(pod, nodes) {
      const constraints = constraintsOf(pod, 'DoNotSchedule');
      if (constraints.length === 0) return { outcome: 'skip' };
      return { outcome: 'filter', state: computeSkews(pod, nodes, constraints) };
    },
    filter(_pod, _nodes, row, skews) {
      for (const { constraint, domains, counts, least } of skews) {
        const domain = domains.of[row] ?? noDomain;
        if (domain === noDomain) return unlabeled;
        const pods = counts[domain] ?? 0;
        const here = (Number.isNaN(pods) ? 0 : pods) + Number(constraint.countsItself);
        if (here - least > constraint.maxSkew) return uneven;
      }
      return undefined;
    },
    preScore(pod, nodes, fitting) {
      const constraints = constraintsOf(pod, 'ScheduleAnyway');
      if (constraints.length === 0) return { outcome: 'skip' };
      // The built-in default constraints do not require all topology labels, so that pods are still spread across nodes
      // that have no zone label.
      const needsAllLabels = configured !== undefined || (pod.spec.topologySpreadConstraints ?? []).length > 0;
      return {
        outcome: 'score',
        state: prepareSpreadScoring(pod, nodes, { constraints, needsAllLabels, rows: fitting() }),
      };
    },
    score: (_pod, _nodes, row, scoring) => unevennessAt(scoring, row),
    isUnbeaten: (row, scoring) => isEmptiest(scoring, row),
    normalizeScore: normalizeUnevenness,
  };
}
