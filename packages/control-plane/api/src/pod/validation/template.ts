/** Validation of the selector and the pod template of a workload, which must match each other. */
import type { LabelSelector, PodTemplateSpec } from '../../object.ts';
import { forbidden, invalidField, notSupported, requiredField, type FieldError } from '../../field-error.ts';
import { matchesLabels, compileLabelSelector } from '../../selector/label-selector.ts';
import { isEmptySelector, validateLabelSelector } from '../../validation/label-selector.ts';
import { validatePodTemplate } from './pod-spec.ts';

interface Workload {
  /** The pod selector of the workload. It may be absent, because the object has not been validated yet. */
  readonly selector?: LabelSelector | undefined;
  readonly template: PodTemplateSpec;
}

/**
 * The workload kind that error messages name. A Deployment is validated as a ReplicaSet, but the empty-selector error
 * says "deployment" for both kinds.
 */
type Owner = 'DaemonSet' | 'ReplicaSet' | 'StatefulSet';

function selectorErrors(selector: LabelSelector | undefined, path: string, owner: Owner): readonly FieldError[] {
  if (selector === undefined) return owner === 'DaemonSet' ? [] : [requiredField(path)];
  const named = owner === 'ReplicaSet' ? 'deployment' : owner.toLowerCase();
  return isEmptySelector(selector) ? [invalidField(path, selector, `empty selector is invalid for ${named}`)] : [];
}

/** Checks that the selector matches the labels of the template. A missing selector matches nothing. */
function matchErrors({ selector, template }: Workload, path: string): readonly FieldError[] {
  const labels = template.metadata?.labels;
  if (selector && matchesLabels(compileLabelSelector(selector), labels ?? {})) return [];
  return [invalidField(`${path}.metadata.labels`, labels, '`selector` does not match template `labels`')];
}

/**
 * Validates the selector and pod template of a workload with long-running pods, which must have `restartPolicy: Always`
 * and no deadline.
 */
export function validateWorkloadTemplate(workload: Workload, path: string, owner: Owner): readonly FieldError[] {
  const { selector, template } = workload;
  const at = `${path}.template`;
  const selectorPath = `${path}.selector`;
  const malformed = validateLabelSelector(selector, selectorPath);
  if (malformed.length > 0 && owner !== 'DaemonSet') {
    return [...malformed, invalidField(selectorPath, selector, owner === 'ReplicaSet' ? 'invalid label selector' : '')];
  }
  const { restartPolicy = '', activeDeadlineSeconds } = template.spec;
  return [
    ...malformed,
    ...selectorErrors(selector, selectorPath, owner),
    ...(malformed.length > 0 ? [] : matchErrors(workload, at)),
    ...validatePodTemplate(template, at),
    ...(restartPolicy === 'Always' ? [] : [notSupported(`${at}.spec.restartPolicy`, restartPolicy, ['Always'])]),
    ...(activeDeadlineSeconds === undefined
      ? []
      : [forbidden(`${at}.spec.activeDeadlineSeconds`, `activeDeadlineSeconds in ${owner} is not Supported`)]),
  ];
}
