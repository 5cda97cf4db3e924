/**
 * Matches nodes against node selectors. A node must match at least one term, and all requirements within that term. An
 * empty term matches no node.
 */
import type { Node, NodeSelector, NodeSelectorTerm, PodSpec } from '../object.ts';
import {
  type LabelRequirements,
  matchesLabels,
  compileRequirement,
  requirementsOfMap,
} from '../selector/label-selector.ts';

/** A compiled node selector term. */
interface Term {
  readonly labels: LabelRequirements;
  /** The requirements from `matchFields`. The only supported field is `metadata.name`. */
  readonly fields: LabelRequirements;
}

export type NodeMatcher = (node: Node) => boolean;

export function termMatcher(term: NodeSelectorTerm): NodeMatcher {
  const { labels, fields } = compile(term);
  if (labels.length + fields.length === 0) return () => false;
  return ({ metadata }) =>
    matchesLabels(labels, metadata.labels) && matchesLabels(fields, { 'metadata.name': metadata.name ?? '' });
}

function compile({ matchExpressions = [], matchFields = [] }: NodeSelectorTerm): Term {
  return { labels: matchExpressions.map(compileRequirement), fields: matchFields.map(compileRequirement) };
}

export function selectorMatcher({ nodeSelectorTerms }: NodeSelector): NodeMatcher {
  const terms = nodeSelectorTerms.map(termMatcher);
  return (node) => terms.some((matches) => matches(node));
}

/**
 * Returns a predicate that checks a node against both the pod's `nodeSelector` and its required node affinity. Returns
 * undefined if the pod has neither.
 */
export function requiredNodeMatcher(spec: PodSpec | undefined): NodeMatcher | undefined {
  const required = requiredSelector(spec);
  const plain = requirementsOfMap(spec?.nodeSelector);
  if (!required && plain.length === 0) return undefined;
  const fits = required && selectorMatcher(required);
  return (node) => matchesLabels(plain, node.metadata.labels) && fits?.(node) !== false;
}

function requiredSelector(spec: PodSpec | undefined): NodeSelector | undefined {
  return spec?.affinity?.nodeAffinity?.requiredDuringSchedulingIgnoredDuringExecution;
}

/**
 * Returns the names of the only nodes that can match, if every required affinity term selects nodes by name, and
 * otherwise undefined. This lets the scheduler place DaemonSet pods without scanning all nodes.
 */
export function namedNodes(spec: PodSpec | undefined): ReadonlySet<string> | undefined {
  const terms = requiredSelector(spec)?.nodeSelectorTerms;
  if (!terms) return undefined;
  const names = new Set<string>();
  for (const { matchFields = [] } of terms) {
    const byName = matchFields.find(({ key, operator }) => key === 'metadata.name' && operator === 'In');
    if (!byName) return undefined;
    for (const name of byName.values ?? []) names.add(name);
  }
  return names;
}
