/** Validation of LabelSelector objects. */
import type { LabelSelector, LabelSelectorRequirement } from '../object.ts';
import { forbidden, invalidField, requiredField, type FieldError } from '../field-error.ts';
import { checkEach } from './checks.ts';
import { invalidAll, validateLabels } from './metadata.ts';
import { labelValueProblems, qualifiedNameProblems } from './names.ts';

export function valuesFit({ operator, values = [] }: LabelSelectorRequirement, path: string): readonly FieldError[] {
  switch (operator) {
    case 'In':
    case 'NotIn':
      if (values.length > 0) return [];
      return [requiredField(`${path}.values`, "must be specified when `operator` is 'In' or 'NotIn'")];
    case 'Exists':
    case 'DoesNotExist':
      if (values.length === 0) return [];
      return [forbidden(`${path}.values`, "may not be specified when `operator` is 'Exists' or 'DoesNotExist'")];
    default:
      return [invalidField(`${path}.operator`, operator, 'not a valid selector operator')];
  }
}

export function requirementErrors(requirement: LabelSelectorRequirement, path: string): readonly FieldError[] {
  const { key, values } = requirement;
  return [
    ...valuesFit(requirement, path),
    ...invalidAll(`${path}.key`, key, qualifiedNameProblems(key)),
    ...checkEach(values, `${path}.values`, (value, at) => invalidAll(at, value, labelValueProblems(value))),
  ];
}

export function validateLabelSelector(selector: LabelSelector | undefined, path: string): readonly FieldError[] {
  if (selector === undefined) return [];
  return [
    ...validateLabels(selector.matchLabels, `${path}.matchLabels`),
    ...checkEach(selector.matchExpressions, `${path}.matchExpressions`, requirementErrors),
  ];
}

export function isEmptySelector({ matchLabels = {}, matchExpressions = [] }: LabelSelector): boolean {
  return Object.keys(matchLabels).length === 0 && matchExpressions.length === 0;
}
