/**
 * Validation of pod updates. An update may change images and deadlines and add tolerations. While the pod has
 * scheduling gates, it may also narrow the choice of nodes.
 */
import type { Affinity, NodeSelectorTerm, Pod, PodSpec, Toleration } from '../../object.ts';
import { forbidden, invalidField, type FieldError } from '../../field-error.ts';
import { deepEqual } from '../../object-rules.ts';
import { checkEach } from '../../validation/checks.ts';

const changeable = [
  '`spec.containers[*].image`',
  '`spec.initContainers[*].image`',
  '`spec.activeDeadlineSeconds`',
  '`spec.tolerations` (only additions to existing tolerations)',
  '`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if it was previously negative)',
];
const mayChange = `pod updates may not change fields other than ${changeable.join(',')}`;

/** Returns the old affinity with its `nodeAffinity` replaced by the new one. */
function withNodeAffinity(old: Affinity | undefined, next: Affinity | undefined): Affinity | undefined {
  const { podAffinity, podAntiAffinity } = old ?? {};
  const merged = { podAffinity, podAntiAffinity, nodeAffinity: next?.nodeAffinity };
  return next === undefined && Object.values(merged).every((part) => part === undefined) ? undefined : merged;
}

/**
 * Returns the old spec with all mutable fields copied from the new spec. The result equals the new spec only if no
 * immutable field changed.
 */
function withAllowedChanges(old: PodSpec, spec: PodSpec): PodSpec {
  const imagesOf = (containers: PodSpec['containers'], source: PodSpec['containers']): PodSpec['containers'] =>
    containers.map((container, index) => ({ ...container, image: source[index]?.image }));
  const isGated = (old.schedulingGates ?? []).length > 0;
  const { tolerations, activeDeadlineSeconds, schedulingGates, nodeSelector, terminationGracePeriodSeconds } = spec;
  const mayEnd = (old.terminationGracePeriodSeconds ?? 0) < 0 && terminationGracePeriodSeconds === 1;
  return {
    ...old,
    containers: imagesOf(old.containers, spec.containers),
    ...(old.initContainers && { initContainers: imagesOf(old.initContainers, spec.initContainers ?? []) }),
    tolerations,
    activeDeadlineSeconds,
    schedulingGates,
    ...(isGated && { nodeSelector, affinity: withNodeAffinity(old.affinity, spec.affinity) }),
    ...(mayEnd && { terminationGracePeriodSeconds }),
  };
}

/** Returns a key that identifies a toleration, ignoring its `tolerationSeconds`. */
function tolerationText({ key, operator, value, effect }: Toleration): string {
  return JSON.stringify([key, operator, value, effect]);
}

function tolerationErrors(spec: PodSpec, old: PodSpec): readonly FieldError[] {
  const present = new Set(spec.tolerations?.map(tolerationText));
  return (old.tolerations ?? []).flatMap((toleration) =>
    present.has(tolerationText(toleration))
      ? []
      : [forbidden('spec.tolerations', 'existing toleration can not be modified except its tolerationSeconds')],
  );
}

function gateErrors(spec: PodSpec, old: PodSpec): readonly FieldError[] {
  const known = new Set(old.schedulingGates?.map(({ name }) => name));
  return checkEach(spec.schedulingGates, 'spec.schedulingGates', ({ name }, at) =>
    known.has(name)
      ? []
      : [forbidden(`${at}.name`, `only deletion is allowed, but found new scheduling gate '${name}'`)],
  );
}

const deadlineMaxSeconds = 2 ** 31 - 1;

/** Validates a change of `activeDeadlineSeconds`, which may be shortened but never extended or removed. */
function deadlineErrors(spec: PodSpec, old: PodSpec): readonly FieldError[] {
  const field = 'spec.activeDeadlineSeconds';
  const { activeDeadlineSeconds: before } = old;
  const { activeDeadlineSeconds: after } = spec;
  if (after !== undefined && (after < 0 || after > deadlineMaxSeconds))
    return [invalidField(field, after, `must be between 0 and ${deadlineMaxSeconds}, inclusive`)];
  if (before === undefined) return [];
  if (after === undefined) return [invalidField(field, after, 'must not update from a positive integer to nil value')];
  return after > before ? [invalidField(field, after, 'must be less than or equal to previous value')] : [];
}

const terms = 'requiredDuringSchedulingIgnoredDuringExecution';

function narrows(term: NodeSelectorTerm | undefined, old: NodeSelectorTerm): boolean {
  const isEmpty = !old.matchExpressions?.length && !old.matchFields?.length;
  if (isEmpty) return !term?.matchExpressions?.length && !term?.matchFields?.length;
  return (['matchExpressions', 'matchFields'] as const).every((key) =>
    (old[key] ?? []).every((requirement, index) => deepEqual(requirement, term?.[key]?.[index])),
  );
}

/** Checks that an update of a pod with scheduling gates only narrows its `nodeSelector` and required node affinity. */
function narrowingErrors(spec: PodSpec, old: PodSpec): readonly FieldError[] {
  if (!old.schedulingGates?.length) return [];
  const before = old.affinity?.nodeAffinity?.[terms]?.nodeSelectorTerms ?? [];
  const after = spec.affinity?.nodeAffinity?.[terms]?.nodeSelectorTerms;
  const path = `spec.affinity.nodeAffinity.${terms}.nodeSelectorTerms`;
  const onlySelectors = 'only additions to spec.nodeSelector are allowed (no mutations or deletions)';
  const isKept = Object.entries(old.nodeSelector ?? {}).every(([key, value]) => spec.nodeSelector?.[key] === value);
  return [
    ...(isKept ? [] : [invalidField('spec.nodeSelector', spec.nodeSelector, onlySelectors)]),
    ...(before.length > 0 && before.length !== after?.length
      ? [invalidField(path, after, 'no additions/deletions to non-empty NodeSelectorTerms list are allowed')]
      : checkEach(before, path, (term, at, index) =>
          narrows(after?.[index], term)
            ? []
            : [invalidField(at, after?.[index], 'only additions are allowed (no mutations or deletions)')],
        )),
  ];
}

export function validatePodUpdate({ spec }: Pod, { spec: old }: Pod): readonly FieldError[] {
  for (const list of ['containers', 'initContainers'] as const) {
    if ((spec[list] ?? []).length !== (old[list] ?? []).length) {
      return [forbidden(`spec.${list}`, 'pod updates may not add or remove containers')];
    }
  }
  const deadline = deadlineErrors(spec, old);
  // As in Kubernetes, an invalid `activeDeadlineSeconds` value is reported alone, and the remaining checks are skipped.
  if (deadline.length > 0 && spec.activeDeadlineSeconds !== undefined) return deadline;
  return [
    ...deadline,
    ...tolerationErrors(spec, old),
    ...gateErrors(spec, old),
    ...narrowingErrors(spec, old),
    ...(deepEqual(spec, withAllowedChanges(old, spec)) ? [] : [forbidden('spec', mayChange)]),
  ];
}
