/** Terms of pod affinity, compiled: which other pods a term selects, and over which domains. */
import {
  type LabelRequirements,
  type Pod,
  type PodAffinityTerm,
  type StringMap,
  matchesLabels,
  compileLabelSelector,
} from '@flotilla/api';

export interface PodTerm {
  /** A key that is equal exactly for equal terms. */
  readonly key: string;
  readonly topologyKey: string;
  readonly selector: LabelRequirements;
  /** Namespaces by name, beside those that `namespaceSelector` selects. */
  readonly namespaces: ReadonlySet<string>;
  /** Undefined selects none; empty selects all. */
  readonly namespaceSelector: LabelRequirements | undefined;
}

export type NamespaceLabels = (namespace: string) => StringMap | undefined;

/** A term that names no namespaces means the namespace of the pod that has the term. */
export function compileTerm(term: PodAffinityTerm, { metadata }: Pod): PodTerm {
  const { topologyKey, labelSelector, namespaces = [], namespaceSelector } = term;
  const own = namespaces.length === 0 && namespaceSelector === undefined;
  const names = own ? [metadata.namespace ?? ''] : namespaces;
  return {
    key: JSON.stringify([topologyKey, labelSelector, names, namespaceSelector]),
    topologyKey,
    selector: compileLabelSelector(labelSelector),
    namespaces: new Set(names),
    namespaceSelector: namespaceSelector && compileLabelSelector(namespaceSelector),
  };
}

export function termSelects(term: PodTerm, { metadata }: Pod, labelsOf: NamespaceLabels): boolean {
  const { selector, namespaces, namespaceSelector } = term;
  const namespace = metadata.namespace ?? '';
  if (!matchesLabels(selector, metadata.labels)) return false;
  if (namespaces.has(namespace)) return true;
  return namespaceSelector !== undefined && matchesLabels(namespaceSelector, labelsOf(namespace));
}
