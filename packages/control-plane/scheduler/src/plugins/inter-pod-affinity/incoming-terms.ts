/** Compiles the pod affinity and anti-affinity terms of the pod being scheduled, and caches the result for each pod. */
import { type Pod, matchesLabels } from '@flotilla/api';
import type { Namespaces } from '../../framework/plugin.ts';
import type { PodSelection } from '../../nodes/pod-counts.ts';
import { type PodTerm, compileTerm } from '../../nodes/pod-term.ts';

export interface IncomingTerms {
  readonly requiredNear: readonly PodTerm[];
  readonly requiredAway: readonly PodTerm[];
  /** The preferred terms. A positive weight means affinity and a negative weight means anti-affinity. */
  readonly preferred: readonly { readonly term: PodTerm; readonly weight: number }[];
}

const none: IncomingTerms = { requiredNear: [], requiredAway: [], preferred: [] };
const known = new WeakMap<Pod, IncomingTerms>();

export function incomingTerms(pod: Pod): IncomingTerms {
  const { podAffinity: near, podAntiAffinity: away } = pod.spec?.affinity ?? {};
  if (!near && !away) return none;
  const before = known.get(pod);
  if (before) return before;
  const required = 'requiredDuringSchedulingIgnoredDuringExecution';
  const preferred = 'preferredDuringSchedulingIgnoredDuringExecution';
  const made: IncomingTerms = {
    requiredNear: (near?.[required] ?? []).map((term) => compileTerm(term, pod)),
    requiredAway: (away?.[required] ?? []).map((term) => compileTerm(term, pod)),
    preferred: [
      ...(near?.[preferred] ?? []).map(({ podAffinityTerm, weight }) => ({ podAffinityTerm, weight })),
      ...(away?.[preferred] ?? []).map(({ podAffinityTerm, weight }) => ({ podAffinityTerm, weight: -weight })),
    ].map(({ podAffinityTerm, weight }) => ({ term: compileTerm(podAffinityTerm, pod), weight })),
  };
  known.set(pod, made);
  return made;
}

/** Returns a selection of the pods that match all of the given terms. */
export function selectPodsByTerms(terms: readonly PodTerm[], namespaces: Namespaces): PodSelection {
  const names = terms.map((term) => namesOf(term, namespaces)).reduce(intersection);
  const selector = terms.flatMap((term) => term.selector);
  const key = JSON.stringify([terms.map((term) => term.key), names && [...names]]);
  return { key, namespaces: names, selector, countsTerminating: true };
}

/** Returns the names of the namespaces that a term currently selects, or undefined if it selects all namespaces. */
function namesOf(
  { namespaces: named, namespaceSelector }: PodTerm,
  namespaces: Namespaces,
): PodSelection['namespaces'] {
  if (!namespaceSelector) return named;
  if (namespaceSelector.length === 0) return undefined;
  const selected = namespaces.names().filter((name) => matchesLabels(namespaceSelector, namespaces.labelsOf(name)));
  return new Set([...named, ...selected].sort());
}

function intersection(a: PodSelection['namespaces'], b: PodSelection['namespaces']): PodSelection['namespaces'] {
  if (!a || !b) return a ?? b;
  return new Set([...a].filter((name) => b.has(name)));
}
