/** Defines indexes on the pod cache, so that the cost of a lookup does not grow with the number of unrelated pods. */
import { type LabelRequirements, type Pod, matchesLabels, pods } from '@flotilla/api';
import type { Caches, Index } from '../caches/caches.ts';

/** Indexes pods by the name of the node that they are bound to. */
export const byNode: Index<Pod> = {
  name: 'node',
  valuesOf: ({ spec }) => (spec.nodeName === undefined || spec.nodeName === '' ? [] : [spec.nodeName]),
};

/** Returns one index value per label, in the form `namespace key=value`. */
export function labelValues(namespace: string | undefined, labels: Pod['metadata']['labels']): readonly string[] {
  return Object.entries(labels ?? {}).map(([key, value]) => `${namespace} ${key}=${value}`);
}

const byLabel: Index<Pod> = {
  name: 'label',
  valuesOf: ({ metadata }) => labelValues(metadata.namespace, metadata.labels),
};

export function selectedPods(caches: Caches, namespace: string | undefined, selector: LabelRequirements): Pod[] {
  const cache = caches.of(pods);
  const [rarest] = requiredLabels(namespace, selector).sort(
    (a, b) => cache.count(byLabel, a) - cache.count(byLabel, b),
  );
  const candidates = rarest === undefined ? cache.inNamespace(namespace) : cache.find(byLabel, rarest);
  return candidates.filter(({ metadata }) => matchesLabels(selector, metadata.labels));
}

/**
 * Returns the labels that every pod matching the selector must have, as index values in the format of `labelValues`.
 */
export function requiredLabels(namespace: string | undefined, selector: LabelRequirements): string[] {
  return selector
    .filter(({ operator, values }) => operator === 'in' && values.size === 1)
    .flatMap(({ key, values: [value = ''] }) => labelValues(namespace, { [key]: value }));
}
