/** Pod indexes, so that the cost of a lookup does not grow with the number of unrelated pods. */
import { type LabelRequirements, type Pod, matchesLabels, pods } from '@flotilla/api';
import type { Caches, Index } from '../caches/caches.ts';

/** Pods by the node that they are bound to. */
export const byNode: Index<Pod> = {
  name: 'node',
  valuesOf: ({ spec }) => (spec.nodeName === undefined || spec.nodeName === '' ? [] : [spec.nodeName]),
};

/** One index value for each label. */
export function labelValues(namespace: string | undefined, labels: Pod['metadata']['labels']): readonly string[] {
  return Object.entries(labels ?? {}).map(([key, value]) => `${namespace} ${key}=${value}`);
}

const byLabel: Index<Pod> = {
  name: 'label',
  valuesOf: ({ metadata }) => labelValues(metadata.namespace, metadata.labels),
};

export function selectedPods(caches: Caches, namespace: string | undefined, selector: LabelRequirements): Pod[] {
  const cache = caches.of(pods);
  const [fewest = cache.inNamespace(namespace)] = selector
    .filter(({ operator, values }) => operator === 'in' && values.size === 1)
    .flatMap(({ key, values: [value = ''] }) => labelValues(namespace, { [key]: value }))
    .map((label) => cache.find(byLabel, label))
    .sort((a, b) => a.length - b.length);
  return fewest.filter(({ metadata }) => matchesLabels(selector, metadata.labels));
}
