/** Converts request attributes to a SubjectAccessReview spec. */
import type { LabelOperator } from '@flotilla/api';
import type { Attributes, ResourceAttributes } from '../request/attributes.ts';
import type { User } from '../request/user.ts';

/**
 * Returns the SubjectAccessReview spec as CEL expressions see it: every string field is present, even if it is empty.
 */
export function wholeQuestion({ name: user, uid = '', groups, extra = {} }: User, attributes: Attributes): unknown {
  const who = { user, uid, groups, extra };
  if (attributes.type === 'path') return { ...who, ...toAccessReviewAttributes(attributes) };
  return { ...who, resourceAttributes: { ...namesIn(attributes), ...selectorsIn(attributes) } };
}

/**
 * Converts request attributes to the `resourceAttributes` or `nonResourceAttributes` field of a SubjectAccessReview
 * spec.
 */
export function toAccessReviewAttributes(attributes: Attributes): Readonly<Record<string, unknown>> {
  if (attributes.type === 'resource') return { resourceAttributes: resourceQuestion(attributes) };
  return { nonResourceAttributes: { path: attributes.path, verb: attributes.verb } };
}

const operators: Readonly<Partial<Record<LabelOperator, string>>> = {
  in: 'In',
  notin: 'NotIn',
  exists: 'Exists',
  missing: 'DoesNotExist',
};

/**
 * Builds the `resourceAttributes` of a SubjectAccessReview. Selector requirements that a review cannot express are
 * omitted, which is safe because selectors only narrow a request.
 */
function resourceQuestion(attributes: ResourceAttributes): unknown {
  const asked = Object.entries(namesIn(attributes)).filter(([, value]) => value !== '');
  return { ...Object.fromEntries(asked), ...selectorsIn(attributes) };
}

function namesIn({ namespace, verb, group, version = '', resource, subresource, name }: ResourceAttributes) {
  return { namespace, verb, group, version, resource, subresource, name };
}

function selectorsIn(attributes: ResourceAttributes) {
  const fields = (attributes.fieldSelector ?? []).map(({ label, equal, value }) => ({
    key: label,
    operator: equal ? 'In' : 'NotIn',
    values: [value],
  }));
  const labels = (attributes.labelSelector ?? []).flatMap(({ key, operator, values }) => {
    const known = operators[operator];
    return known === undefined ? [] : [{ key, operator: known, ...(values.size > 0 && { values: [...values] }) }];
  });
  return {
    ...(fields.length > 0 && { fieldSelector: { requirements: fields } }),
    ...(labels.length > 0 && { labelSelector: { requirements: labels } }),
  };
}
