/**
 * Finds the node that came closest to taking a pod, and the change that would make the pod fit. The result is the last
 * sentence of a rejection.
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
import type { Diagnosis, Shortfall } from '../framework/rejection.ts';
import type { NodeTable } from '../nodes/node-table.ts';

interface Rejected {
  readonly pod: Pod;
  readonly nodes: NodeTable;
  readonly rejections: Diagnosis['rejections'];
}

/** A node that a later filter refuses has passed the earlier ones, so the later filters come first. */
const advisers = [withRemedy, unlabeled, leastShort, fullOfPods, portTaken, cordoned, tainted, unselected];

/** @returns undefined if no single change would make the pod fit */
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

/** Volumes, pod affinity, skew and custom plugins: their rejections name the change themselves. */
function withRemedy({ nodes, rejections }: Rejected): string | undefined {
  const row = rejections.findIndex((rejection) => rejection?.rejection.remedy !== undefined);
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

/** Finds the node whose worst shortage of a resource is smallest. */
function leastShort({ nodes, rejections }: Rejected): string | undefined {
  let best: { readonly row: number; readonly part: number; readonly shortfalls: readonly Shortfall[] } | undefined;
  for (let row = 0; row < rejections.length; row++) {
    const rejection = rejections[row]?.rejection;
    // A node that is full of pods has another problem too.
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
    // The reader of the pod's events may have no right to know the pods of other namespaces.
    const holder =
      place.pod.metadata.namespace === pod.metadata.namespace
        ? `pod ${place.pod.metadata.name}`
        : 'a pod in another namespace';
    return closest(nodes, row, `${holder} uses host port ${port}`);
  }
  return undefined;
}

/** The first node that the plugin refuses although the pod selects it. */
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

/** The node that misses the fewest of the pod's requirements of labels. */
function unselected({ pod, nodes, rejections }: Rejected): string | undefined {
  // No label helps a pod that names its nodes.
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

/** The requirements of the pod's node selector, and those of each term of its node affinity. One term is enough. */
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

/** `500m cpu`, `1.5Gi memory`, `2 example.com/gpu`. */
export function amountText({ resource, missing }: Shortfall): string {
  if (resource === 'cpu') return `${missing % 1000 === 0 ? missing / 1000 : `${Math.ceil(missing)}m`} cpu`;
  if (resource !== 'memory' && !resource.endsWith('storage')) return `${missing} ${resource}`;
  const power = Math.min(binaryUnits.length - 1, Math.floor(Math.log2(Math.max(1, missing)) / 10));
  const rounded = Math.ceil((missing / 1024 ** power) * 10) / 10;
  return `${rounded}${binaryUnits[power]} ${resource}`;
}
