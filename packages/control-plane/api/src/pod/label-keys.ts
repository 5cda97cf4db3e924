/**
 * `matchLabelKeys` lets a pod select the other pods of its revision without naming that revision in the template. When
 * a pod is created, its own values of those labels are added to the selector, so readers of the selector need not know
 * the keys.
 */
import type { LabelSelectorRequirement, Pod, PodAffinity, PodAffinityTerm, StringMap } from '../object.ts';
import { getOwnEntry } from '../object-rules.ts';

type WithKeys = Pick<PodAffinityTerm, 'labelSelector' | 'matchLabelKeys' | 'mismatchLabelKeys'>;

/** A longer value is no valid label, so its pod is rejected anyway. A copy for each key could make that pod huge. */
const copiedMaxLength = 253;

/** This runs twice for a new pod, before and after admission, so existing values are not added again. */
function withOwnValues<T extends WithKeys>(term: T, labels: StringMap): T {
  const { labelSelector, matchLabelKeys = [], mismatchLabelKeys = [] } = term;
  if (!labelSelector || matchLabelKeys.length + mismatchLabelKeys.length === 0) return term;
  const { matchExpressions = [] } = labelSelector;
  const lacking = (keys: readonly string[], operator: string): readonly LabelSelectorRequirement[] => {
    const present = new Set<string>();
    for (const { key, operator: its, values } of matchExpressions) {
      if (its === operator && values?.length === 1 && values[0] === getOwnEntry(labels, key)) present.add(key);
    }
    return keys.flatMap((key) => {
      const value = getOwnEntry(labels, key);
      return value === undefined || value.length > copiedMaxLength || present.has(key)
        ? []
        : { key, operator, values: [value] };
    });
  };
  const added = lacking(matchLabelKeys, 'In').concat(lacking(mismatchLabelKeys, 'NotIn'));
  if (added.length === 0) return term;
  return { ...term, labelSelector: { ...labelSelector, matchExpressions: [...matchExpressions, ...added] } };
}

const required = 'requiredDuringSchedulingIgnoredDuringExecution';
const preferred = 'preferredDuringSchedulingIgnoredDuringExecution';

function affinityWithOwnValues(affinity: PodAffinity, labels: StringMap): PodAffinity {
  const { [required]: terms, [preferred]: weighted } = affinity;
  return {
    ...affinity,
    ...(terms && { [required]: terms.map((term) => withOwnValues(term, labels)) }),
    ...(weighted && {
      [preferred]: weighted.map((item) => ({ ...item, podAffinityTerm: withOwnValues(item.podAffinityTerm, labels) })),
    }),
  };
}

export function withSelectedLabels(pod: Pod): Pod {
  const { affinity, topologySpreadConstraints: spreads } = pod.spec;
  const { podAffinity, podAntiAffinity } = affinity ?? {};
  if (!podAffinity && !podAntiAffinity && !spreads) return pod;
  const labels = pod.metadata.labels ?? {};
  return {
    ...pod,
    spec: {
      ...pod.spec,
      ...(affinity && {
        affinity: {
          ...affinity,
          ...(podAffinity && { podAffinity: affinityWithOwnValues(podAffinity, labels) }),
          ...(podAntiAffinity && { podAntiAffinity: affinityWithOwnValues(podAntiAffinity, labels) }),
        },
      }),
      ...(spreads && { topologySpreadConstraints: spreads.map((spread) => withOwnValues(spread, labels)) }),
    },
  };
}
