/** Checks that the selector and the template of a workload fit each other. */
import type { LabelSelector, PodTemplateSpec } from '../object.ts';
import { forbidden, invalidField, notSupported, requiredField, type FieldError } from '../field-error.ts';
import { matchesLabels, compileLabelSelector } from '../selector/label-selector.ts';
import { isEmptySelector, validateLabelSelector } from '../validation/label-selector.ts';
import { validatePodTemplate } from './validate-pod-spec.ts';

interface Workload {
  /** Absent in an object that has not been validated. */
  readonly selector?: LabelSelector | undefined;
  readonly template: PodTemplateSpec;
}

/** Errors speak of a deployment as the replica set that it makes, and of a replica set's selector as a deployment's. */
type Owner = 'DaemonSet' | 'ReplicaSet' | 'StatefulSet';

function selectorErrors(selector: LabelSelector | undefined, path: string, owner: Owner): readonly FieldError[] {
  if (selector === undefined) return owner === 'DaemonSet' ? [] : [requiredField(path)];
  const named = owner === 'ReplicaSet' ? 'deployment' : owner.toLowerCase();
  return isEmptySelector(selector) ? [invalidField(path, selector, `empty selector is invalid for ${named}`)] : [];
}

/** A missing selector selects nothing. */
function matchErrors({ selector, template }: Workload, path: string): readonly FieldError[] {
  const labels = template.metadata?.labels;
  if (selector && matchesLabels(compileLabelSelector(selector), labels ?? {})) return [];
  return [invalidField(`${path}.metadata.labels`, labels, '`selector` does not match template `labels`')];
}

/** For workloads that keep pods running. */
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
