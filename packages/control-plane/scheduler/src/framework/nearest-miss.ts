/**
 * Finds the node that came closest to accepting an unschedulable pod, and the change that would make the pod fit. This
 * advice becomes the last sentence of the message that explains why the pod is pending.
 */
import {
  type Node,
  type NodeSelectorTerm,
  type Pod,
  type Taint,
  clashingHostPort,
  namedNodes,
  requiredNodeMatcher,
  termMatcher,
  tolerates,
} from '@flotilla/api';
import type { Diagnosis, Shortfall } from './rejection.ts';
import type { NodeTable } from '../nodes/node-table.ts';

interface Rejected {
  readonly pod: Pod;
  readonly nodes: NodeTable;
  readonly rejections: Diagnosis['rejections'];
}

/**
 * The functions that produce advice, in the order in which they are tried. Advice about later filters comes first,
 * because a node that a later filter rejects has already passed the earlier filters and so is closer to fitting.
 */
const advisers = [withRemedy, unlabeled, leastShort, fullOfPods, portTaken, cordoned, tainted, unselected];

/**
 * Returns a sentence that names the node that came closest to fitting the pod, and what would have to change.
 * @returns undefined if no single change would make the pod fit
 */
export function nearestMiss(pod: Pod, nodes: NodeTable, { rejections }: Diagnosis): string | undefined {
  for (const adviser of advisers) {
    const advice = adviser({ pod, nodes, rejections });
    if (advice !== undefined) return advice;
  }
  return undefined;
}

const closest = (nodes: NodeTable, row: number, change: string): string =>
  `Node ${nodes.nameOf(row)} comes closest: ${change}.`;

function rowsRejectedBy(rejections: Diagnosis['rejections'], plugin: string): readonly number[] {
  const rows: number[] = [];
  rejections.forEach((rejection, row) => rejection?.plugin === plugin && rows.push(row));
  return rows;
}

/**
 * Returns the advice from the closest rejection that carries a `remedy`. The plugins for volumes, devices, pod affinity and
 * topology spread set that field, and custom plugins can too.
 */
function withRemedy({ nodes, rejections }: Rejected): string | undefined {
  let [row, highest] = [-1, -Infinity];
  for (const [at, one] of rejections.entries()) {
    const { remedy, closeness = 0 } = one?.rejection ?? {};
    if (remedy !== undefined && closeness > highest) [row, highest] = [at, closeness];
  }
  const remedy = rejections[row]?.rejection.remedy;
  return remedy === undefined ? undefined : closest(nodes, row, remedy);
}

function unlabeled({ pod, nodes, rejections }: Rejected): string | undefined {
  const [row] = rowsRejectedBy(rejections, 'PodTopologySpread');
  if (row === undefined) return undefined;
  const { labels = {} } = nodes.node(row).metadata;
  const missing = (pod.spec.topologySpreadConstraints ?? [])
    .filter(
      ({ topologyKey, whenUnsatisfiable }) =>
        whenUnsatisfiable === 'DoNotSchedule' && !Object.hasOwn(labels, topologyKey),
    )
    .map(({ topologyKey }) => topologyKey);
  return missing.length === 0 ? undefined : closest(nodes, row, `it needs the label ${missing.join(' and ')}`);
}

/**
 * Returns advice about the node that comes closest to having enough resources for the pod. Each node is rated by its
 * largest shortfall, as a fraction of its allocatable amount.
 */
function leastShort({ nodes, rejections }: Rejected): string | undefined {
  let best: { readonly row: number; readonly part: number; readonly shortfalls: readonly Shortfall[] } | undefined;
  for (let row = 0; row < rejections.length; row++) {
    const rejection = rejections[row]?.rejection;
    // Skip a node that has more rejection reasons than resource shortfalls: it has also reached its pod limit, so more
    // resources would not help.
    if (!rejection?.shortfalls || rejection.shortfalls.length < rejection.reasons.length) continue;
    const { shortfalls } = rejection;
    let part = 0;
    for (const { resource, missing } of shortfalls) {
      part = Math.max(part, missing / Math.max(1, nodes.resource(resource)?.allocatable[row] ?? 0));
    }
    if (part > 0 && part < (best?.part ?? Infinity)) best = { row, part, shortfalls };
  }
  if (!best) return undefined;
  const missing = best.shortfalls.map(amountText).join(' and ');
  return closest(nodes, best.row, `it is short by ${missing}`);
}

function fullOfPods({ nodes, rejections }: Rejected): string | undefined {
  const row = rowsRejectedBy(rejections, 'NodeResourcesFit').find(
    (at) => rejections[at]?.rejection.shortfalls?.length === 0,
  );
  if (row === undefined) return undefined;
  return closest(nodes, row, `it has enough resources, but has reached its limit of ${nodes.podCapacity(row)} pods`);
}

function portTaken({ pod, nodes, rejections }: Rejected): string | undefined {
  const [row] = rowsRejectedBy(rejections, 'NodePorts');
  if (row === undefined) return undefined;
  for (const place of nodes.podsOn(row)) {
    const port = clashingHostPort(pod.spec, place.pod.spec);
    if (port === undefined) continue;
    // Name the conflicting pod only if it is in the same namespace. The user who reads this pod's Events may not be
    // authorized to see pods in other namespaces.
    const holder =
      place.pod.metadata.namespace === pod.metadata.namespace
        ? `pod ${place.pod.metadata.name}`
        : 'a pod in another namespace';
    return closest(nodes, row, `${holder} uses host port ${port}`);
  }
  return undefined;
}

/**
 * Returns the node table row of the first node that `plugin` rejected and that matches the pod's node selector and
 * required node affinity.
 */
function firstSelected({ pod, nodes, rejections }: Rejected, plugin: string): number | undefined {
  const selects = requiredNodeMatcher(pod.spec);
  return rowsRejectedBy(rejections, plugin).find((row) => selects?.(nodes.node(row)) !== false);
}

function cordoned(rejected: Rejected): string | undefined {
  const row = firstSelected(rejected, 'NodeUnschedulable');
  return row === undefined
    ? undefined
    : `"kubectl uncordon ${rejected.nodes.nameOf(row)}" would make a node available.`;
}

function tainted(rejected: Rejected): string | undefined {
  const { pod, nodes } = rejected;
  const row = firstSelected(rejected, 'TaintToleration');
  if (row === undefined) return undefined;
  const { tolerations = [] } = pod.spec;
  const missing = nodes
    .taints(row)
    .filter((taint) => taint.effect !== 'PreferNoSchedule' && !tolerates(tolerations, taint))
    .map(taintText);
  return `Node ${nodes.nameOf(row)} would accept a pod that tolerates ${missing.join(' and ')}.`;
}

/**
 * Returns advice about the node that fails the fewest label requirements of the pod's node selector and node affinity.
 */
function unselected({ pod, nodes, rejections }: Rejected): string | undefined {
  // If the pod's node affinity selects nodes by name, changing a node's labels cannot help.
  if (namedNodes(pod.spec)) return undefined;
  const { selected, terms } = labelNeedsOf(pod);
  let best:
    | { readonly row: number; readonly count: number; readonly unmet: readonly (readonly LabelNeed[])[] }
    | undefined;
  for (const row of rowsRejectedBy(rejections, 'NodeAffinity')) {
    const unmetOf = (needs: readonly LabelNeed[]) => needs.filter(({ isMet }) => !isMet(nodes.node(row)));
    const ofSelector = unmetOf(selected);
    for (const ofTerm of terms.map(unmetOf)) {
      const count = ofSelector.length + ofTerm.length;
      if (count > 0 && count < (best?.count ?? Infinity)) best = { row, count, unmet: [ofSelector, ofTerm] };
    }
  }
  if (!best) return undefined;
  const texts = best.unmet.flat().map(({ text }) => text);
  return closest(nodes, best.row, `its labels would have to match ${texts.join(' and ')}`);
}

interface LabelNeed {
  readonly text: string;
  readonly isMet: (node: Node) => boolean;
}

/**
 * Returns the label requirements of the pod's node selector (`selected`) and of each term of its required node affinity
 * (`terms`). A node must satisfy the selector and at least one term.
 */
function labelNeedsOf({ spec }: Pod): {
  readonly selected: readonly LabelNeed[];
  readonly terms: readonly (readonly LabelNeed[])[];
} {
  const selected = Object.entries(spec.nodeSelector ?? {}).map(([key, value]): LabelNeed => ({
    text: `${key}=${value}`,
    isMet: ({ metadata }) => metadata.labels?.[key] === value,
  }));
  const terms: readonly NodeSelectorTerm[] = spec.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution
    ?.nodeSelectorTerms ?? [{}];
  const needsOf = ({ matchExpressions = [] }: NodeSelectorTerm) =>
    matchExpressions.map((expression): LabelNeed => {
      const { key, operator, values = [] } = expression;
      const text = `${key} ${operator}${values.length === 0 ? '' : ` (${values.join(', ')})`}`;
      return { text, isMet: termMatcher({ matchExpressions: [expression] }) };
    });
  return { selected, terms: terms.map(needsOf) };
}

export const taintText = ({ key, value = '', effect }: Taint): string =>
  `${key}${value === '' ? '' : `=${value}`}:${effect}`;

const binaryUnits = ['', 'Ki', 'Mi', 'Gi', 'Ti'] as const;

/**
 * Formats the missing amount of a resource for a message, for example `500m cpu`, `1.5Gi memory` or
 * `2 example.com/gpu`.
 */
export function amountText({ resource, missing }: Shortfall): string {
  if (resource === 'cpu') return `${missing % 1000 === 0 ? missing / 1000 : `${Math.ceil(missing)}m`} cpu`;
  if (resource !== 'memory' && !resource.endsWith('storage')) return `${missing} ${resource}`;
  const power = Math.min(binaryUnits.length - 1, Math.floor(Math.log2(Math.max(1, missing)) / 10));
  const rounded = Math.ceil((missing / 1024 ** power) * 10) / 10;
  return `${rounded}${binaryUnits[power]} ${resource}`;
}
