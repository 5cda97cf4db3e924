/** Compiles a pod affinity term into a form that is fast to evaluate, and checks whether a term selects a given pod. */
import {
  type LabelRequirements,
  type Pod,
  type PodAffinityTerm,
  type StringMap,
  matchesLabels,
  compileLabelSelector,
} from '@flotilla/api';

export interface PodTerm {
  /** A cache key. Two terms have the same key if and only if they are equal. */
  readonly key: string;
  readonly topologyKey: string;
  readonly selector: LabelRequirements;
  /** The namespaces that the term lists by name. They apply in addition to those that `namespaceSelector` selects. */
  readonly namespaces: ReadonlySet<string>;
  /** Selects namespaces by label. Undefined selects no namespaces, and an empty selector selects all of them. */
  readonly namespaceSelector: LabelRequirements | undefined;
}

export type NamespaceLabels = (namespace: string) => StringMap | undefined;

/**
 * Compiles one of a pod's affinity terms. A term with neither `namespaces` nor `namespaceSelector` applies to the pod's
 * own namespace.
 */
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
