/** Validates access reviews. They are never stored, so their request handler calls this validation directly. */
import { type FieldError, invalidField, requiredField } from '../../field-error.ts';
import type { LabelSelectorRequirement, SubjectAccessReview } from '../../object.ts';
import { checkEach, notEmpty } from '../../validation/checks.ts';
import { requirementErrors, valuesFit } from '../../validation/label-selector.ts';
import { localSubjectAccessReviews, selfSubjectAccessReviews } from './reviews.ts';

interface Selector {
  readonly rawSelector?: string | undefined;
  readonly requirements?: readonly LabelSelectorRequirement[] | undefined;
}

/**
 * Validates the field or label selector of an access review. An unknown operator is not an error, because a newer
 * client may send one. The selector is then ignored.
 */
function selectorErrors(
  selector: Selector | undefined,
  name: 'fieldSelector' | 'labelSelector',
): readonly FieldError[] {
  if (!selector) return [];
  const path = `spec.resourceAttributes.${name}`;
  const { rawSelector, requirements } = selector;
  return [
    ...(rawSelector !== undefined && requirements
      ? [invalidField(`${path}.rawSelector`, rawSelector, 'may not specified at the same time as requirements')]
      : []),
    ...(rawSelector === undefined && !requirements
      ? [requiredField(`${path}.requirements`, `when ${path} is specified, requirements or rawSelector is required`)]
      : []),
    ...checkEach(requirements, `${path}.requirements`, (one, at) =>
      name === 'labelSelector'
        ? requirementErrors(one, at)
        : [...notEmpty(`${at}.key`, one.key, 'must be specified'), ...valuesFit(one, at)],
    ).filter(({ field }) => !field.endsWith('.operator')),
  ];
}

function questionErrors({ spec }: SubjectAccessReview): readonly FieldError[] {
  const { resourceAttributes: resource, nonResourceAttributes: path } = spec;
  const one = 'exactly one of nonResourceAttributes or resourceAttributes must be specified';
  if (!resource) return path ? [] : [invalidField('spec', null, one)];
  return [
    ...(path ? [invalidField('spec', path, one)] : []),
    ...selectorErrors(resource.fieldSelector, 'fieldSelector'),
    ...selectorErrors(resource.labelSelector, 'labelSelector'),
  ];
}

function subjectErrors({ spec: { user = '', groups = [] } }: SubjectAccessReview): readonly FieldError[] {
  const isNobody = user === '' && groups.length === 0;
  return isNobody ? [invalidField('spec.user', user, 'at least one of user or group must be specified')] : [];
}

function localErrors({ metadata, spec }: SubjectAccessReview): readonly FieldError[] {
  const { resourceAttributes: resource, nonResourceAttributes: path } = spec;
  const { namespace = '' } = resource ?? {};
  return [
    ...(resource && namespace !== metadata.namespace
      ? [invalidField('spec.resourceAttributes.namespace', namespace, 'must match metadata.namespace')]
      : []),
    ...(path ? [invalidField('spec.nonResourceAttributes', path, 'disallowed on this kind of request')] : []),
  ];
}

/** Validates a SelfSubjectAccessReview, a SubjectAccessReview or a LocalSubjectAccessReview. */
export function accessReviewErrors(
  review: SubjectAccessReview,
  { kind }: { readonly kind: string },
): readonly FieldError[] {
  const { metadata } = review;
  const isLocal = kind === localSubjectAccessReviews.kind;
  const isEmpty = Object.entries(metadata).every(
    ([name, value]) => value === '' || name === 'namespace' || name === 'managedFields',
  );
  return [
    ...questionErrors(review),
    ...(kind === selfSubjectAccessReviews.kind ? [] : subjectErrors(review)),
    ...(isEmpty ? [] : [invalidField('metadata', metadata, `must be empty${isLocal ? ' except for namespace' : ''}`)]),
    ...(isLocal ? localErrors(review) : []),
  ];
}
