/**
 * Checks the approval annotation of a CustomResourceDefinition. The API groups under `k8s.io` and `kubernetes.io`
 * belong to the Kubernetes project, so a CRD in such a group must have an annotation that points to its approval.
 */
import { type FieldError, invalidField, requiredField } from '../../field-error.ts';
import type { CustomResourceDefinition, CustomResourceDefinitionCondition } from '../../object.ts';

const annotation = 'api-approved.kubernetes.io';
const whereToRead = 'see https://github.com/kubernetes/enhancements/pull/1111';

type State = 'approved' | 'bypassed' | 'missing' | 'invalid';

interface Approval {
  readonly state: State;
  readonly reason: string;
}

/** Evaluates a CRD's approval annotation. Returns undefined if the CRD's group needs no approval. */
function approvalOf({ metadata, spec: { group } }: CustomResourceDefinition): Approval | undefined {
  if (!/(?:^|\.)(?:k8s|kubernetes)\.io$/u.test(group)) return undefined;
  const text = metadata.annotations?.[annotation] ?? '';
  const must = `protected groups must have approval annotation ${JSON.stringify(annotation)}`;
  if (text === '') return { state: 'missing', reason: `${must}, ${whereToRead}` };
  if (text.startsWith('unapproved')) return { state: 'bypassed', reason: `not approved: ${JSON.stringify(text)}` };
  if (URL.canParse(text) && new URL(text).host !== '') return { state: 'approved', reason: `approved in ${text}` };
  return {
    state: 'invalid',
    reason: `${must} with either a URL or a reason starting with "unapproved", ${whereToRead}`,
  };
}

export function approvalErrors(
  definition: CustomResourceDefinition,
  old: CustomResourceDefinition | undefined,
): readonly FieldError[] {
  const approval = approvalOf(definition);
  if (!approval || (old && approvalOf(old)?.state === approval.state)) return [];
  const path = `metadata.annotations[${annotation}]`;
  if (approval.state === 'missing') return [requiredField(path, approval.reason)];
  const text = definition.metadata.annotations?.[annotation];
  return approval.state === 'invalid' ? [invalidField(path, text, approval.reason)] : [];
}

const conditionReasons: Readonly<Record<State, string>> = {
  approved: 'ApprovedAnnotation',
  bypassed: 'UnapprovedAnnotation',
  missing: 'MissingAnnotation',
  invalid: 'InvalidAnnotation',
};

/** Returns a CRD's `KubernetesAPIApprovalPolicyConformant` condition, or undefined if its group needs no approval. */
export function approvalCondition(definition: CustomResourceDefinition): CustomResourceDefinitionCondition | undefined {
  const approval = approvalOf(definition);
  if (!approval) return undefined;
  return {
    type: 'KubernetesAPIApprovalPolicyConformant',
    status: approval.state === 'approved' ? 'True' : 'False',
    reason: conditionReasons[approval.state],
    message: approval.reason,
  };
}
