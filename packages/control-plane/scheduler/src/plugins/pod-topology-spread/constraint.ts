/**
 * Compiles topology spread constraints, and determines which pods, topology domains and nodes each constraint counts.
 */
import { createHash } from 'node:crypto';
import { stringifyExactJson } from '@flotilla/base';
import {
  type LabelRequirements,
  type NodeMatcher,
  type Pod,
  type TopologySpreadConstraint,
  labelSelectorText,
  matchesLabels,
  requiredNodeMatcher,
  compileLabelSelector,
  requirementsOfMap,
  tolerates,
} from '@flotilla/api';
import { oncePerSpec } from '../../nodes/lean-pod.ts';
import type { NodeTable } from '../../nodes/node-table.ts';
import type { PodSelection } from '../../nodes/pod-counts.ts';
import { noDomain } from '../../nodes/topology-domains.ts';

export const hostnameLabel = 'kubernetes.io/hostname';
export const zoneLabel = 'topology.kubernetes.io/zone';

export type WhenUnsatisfiable = 'DoNotSchedule' | 'ScheduleAnyway';

/**
 * A spread constraint from the scheduler configuration, applied to pods that define none. It has no selector, because
 * the selector is derived from the pod's Services and controller.
 */
export interface DefaultConstraint {
  readonly topologyKey: string;
  readonly maxSkew: number;
  readonly whenUnsatisfiable: WhenUnsatisfiable;
}

/**
 * The built-in default constraints. They spread the pods of a Service or controller across nodes and zones where
 * possible.
 */
export const systemDefaults: readonly DefaultConstraint[] = [
  { topologyKey: hostnameLabel, maxSkew: 3, whenUnsatisfiable: 'ScheduleAnyway' },
  { topologyKey: zoneLabel, maxSkew: 5, whenUnsatisfiable: 'ScheduleAnyway' },
];

export interface Constraint {
  readonly topologyKey: string;
  readonly maxSkew: number;
  readonly minDomains: number;
  /** The pods that the constraint counts. */
  readonly selection: PodSelection;
  /** True if the pod being scheduled matches the constraint's own selector. */
  readonly countsItself: boolean;
  readonly honorsAffinity: boolean;
  readonly honorsTaints: boolean;
}

const noPods: PodSelection = { key: 'none', namespaces: new Set(), selector: [], countsTerminating: false };

/**
 * Returns the selection of pods that a constraint counts: those in the pod's namespace that match `selector` and are
 * not terminating. As in Kubernetes, an empty selector counts no pods.
 */
function selectionOf({ metadata }: Pod, selector: LabelRequirements): PodSelection {
  if (selector.length === 0) return noPods;
  const namespace = metadata.namespace ?? '';
  const key = `${namespace} ${labelSelectorText(selector)}`;
  return { key, namespaces: new Set([namespace]), selector, countsTerminating: false };
}

/** Compiles the constraints in the pod's spec that have the given `whenUnsatisfiable` value. */
export function ownConstraints(pod: Pod, whenUnsatisfiable: WhenUnsatisfiable): readonly Constraint[] {
  return (pod.spec.topologySpreadConstraints ?? [])
    .filter((constraint) => constraint.whenUnsatisfiable === whenUnsatisfiable)
    .map((constraint) => compile(pod, constraint));
}

function compile(pod: Pod, constraint: TopologySpreadConstraint): Constraint {
  const selector = [...compileLabelSelector(constraint.labelSelector), ...ownValues(pod, constraint.matchLabelKeys)];
  return {
    topologyKey: constraint.topologyKey,
    maxSkew: constraint.maxSkew,
    minDomains: constraint.minDomains ?? 1,
    selection: selectionOf(pod, selector),
    countsItself: matchesLabels(selector, pod.metadata.labels),
    honorsAffinity: constraint.nodeAffinityPolicy !== 'Ignore',
    honorsTaints: constraint.nodeTaintsPolicy === 'Honor',
  };
}

/**
 * Converts `matchLabelKeys` to label requirements that select pods with the same values for those labels as this pod.
 */
function ownValues({ metadata }: Pod, keys: readonly string[] | undefined): LabelRequirements {
  const shared = (keys ?? []).flatMap((key) => {
    const value = metadata.labels?.[key];
    return value === undefined ? [] : [[key, value] as const];
  });
  return requirementsOfMap(Object.fromEntries(shared));
}

/**
 * Compiles the default constraints for a pod that defines none.
 * @param selector selects the pods that belong to the same Services and controller as the pod
 */
export function defaultConstraints(
  pod: Pod,
  selector: LabelRequirements,
  defaults: readonly DefaultConstraint[],
): readonly Constraint[] {
  const selection = selectionOf(pod, selector);
  const countsItself = matchesLabels(selector, pod.metadata.labels);
  return defaults.map(({ topologyKey, maxSkew }) => ({
    topologyKey,
    maxSkew,
    minDomains: 1,
    selection,
    countsItself,
    honorsAffinity: true,
    honorsTaints: false,
  }));
}

/**
 * Returns the number of each node's topology domain for the constraint, indexed by node table row. A node whose pods
 * the constraint does not count gets `noDomain`.
 */
export function countedDomains(pod: Pod, nodes: NodeTable, constraint: Constraint, labeled?: Uint8Array): Int32Array {
  const { of } = nodes.domains(constraint.topologyKey);
  return within(within(of, participants(pod, nodes, constraint)), labeled);
}

function within(of: Int32Array, mask: Uint8Array | undefined): Int32Array {
  if (!mask) return of;
  const kept = of.slice(0, mask.length);
  for (let row = 0; row < kept.length; row++) if (mask[row] === 0) kept[row] = noDomain;
  return kept;
}

/**
 * Returns a mask, indexed by row, with 1 for each node that has the topology labels of all constraints. Returns
 * undefined if every node has them.
 */
export function fullyLabeled(nodes: NodeTable, constraints: readonly Constraint[]): Uint8Array | undefined {
  const keys = constraints.map(({ topologyKey }) => topologyKey);
  if (keys.every((key) => nodes.domains(key).labeled === nodes.nodeCount)) return undefined;
  return nodes.mask(JSON.stringify(['labelled', keys]), ({ metadata: { labels = {} } }) =>
    keys.every((key) => Object.hasOwn(labels, key)),
  );
}

/**
 * Returns a mask, indexed by row, with 1 for each node that the constraint's `nodeAffinityPolicy` and
 * `nodeTaintsPolicy` include. Returns undefined if the policies exclude no nodes.
 */
function participants(pod: Pod, nodes: NodeTable, constraint: Constraint): Uint8Array | undefined {
  const { byAffinity, byTaints, byBoth } = nodeFiltersOf(pod);
  const { honorsAffinity, honorsTaints } = constraint;
  const filter = honorsTaints ? (honorsAffinity ? byBoth : byTaints) : honorsAffinity ? byAffinity : undefined;
  return filter && nodes.mask(filter.key, filter.passes);
}

interface NodeFilter {
  readonly key: string;
  readonly passes: NodeMatcher;
}

/**
 * Returns the node predicates for a pod's node affinity and tolerations. They are built once and shared by all of the
 * pod's constraints, because a pod can have thousands of constraints, tolerations and terms.
 */
const nodeFiltersOf = oncePerSpec((spec) => {
  const { nodeSelector, affinity, tolerations = [] } = spec;
  const matches = requiredNodeMatcher(spec);
  const filter = (facts: unknown, passes: NodeMatcher): NodeFilter => ({
    key: createHash('sha256')
      .update(stringifyExactJson(['spread', facts]))
      .digest('base64'),
    passes,
  });
  const byAffinity = matches && filter({ nodeSelector, affinity: affinity?.nodeAffinity }, matches);
  const honorsTaints = spec.topologySpreadConstraints?.some(({ nodeTaintsPolicy }) => nodeTaintsPolicy === 'Honor');
  if (honorsTaints !== true) return { byAffinity };
  const byTaints = filter({ tolerations }, (node) =>
    (node.spec?.taints ?? []).every((taint) => taint.effect === 'PreferNoSchedule' || tolerates(tolerations, taint)),
  );
  const byBoth =
    byAffinity && filter([byAffinity.key, byTaints.key], (node) => byAffinity.passes(node) && byTaints.passes(node));
  return { byAffinity, byTaints, byBoth: byBoth ?? byTaints };
});
