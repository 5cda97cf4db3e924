/**
 * Merges `matchLabelKeys` and `mismatchLabelKeys` into the label selectors of a new pod. These fields let a pod select
 * the other pods of its revision without naming the revision in the template. The pod's own values for those labels are
 * added to the selector at creation, so code that reads the selector can ignore the two fields.
 */
import type { LabelSelectorRequirement, Pod, PodAffinity, PodAffinityTerm, StringMap } from '../object.ts';
import { getOwnEntry } from '../object-rules.ts';

type WithKeys = Pick<PodAffinityTerm, 'labelSelector' | 'matchLabelKeys' | 'mismatchLabelKeys'>;

/**
 * Maximum length of a label value that is copied into a selector. A longer value is invalid, so the pod is rejected
 * anyway. Copying such a value for every entry of `matchLabelKeys` could make the pod huge.
 */
const copiedMaxLength = 253;

/**
 * Adds the pod's values for `matchLabelKeys` and `mismatchLabelKeys` to the term's label selector. Existing
 * requirements are not added again, because this runs twice for a new pod: before and after admission.
 */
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
