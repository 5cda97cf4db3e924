/**
 * Defines the ValidatingAdmissionPolicyBinding and MutatingAdmissionPolicyBinding kinds. A binding specifies the
 * objects that an admission policy applies to, and the policy's parameters.
 */
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import {
  type FieldError,
  duplicateField,
  forbidden,
  invalidField,
  requiredField,
  notSupported,
} from '../../field-error.ts';
import type { Column } from '../../kind.ts';
import type {
  KubeObject,
  MutatingAdmissionPolicyBinding,
  ValidatingAdmissionPolicyBinding,
  admissionregistrationV1 as v1,
} from '../../object.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { loadModel } from '../../schema/model-of.ts';
import { checkEach, notEmpty, requireOneOf, findRepeatedIndexes } from '../../validation/checks.ts';
import { validateLabelSelector } from '../../validation/label-selector.ts';
import { invalidAll } from '../../validation/metadata.ts';
import { dnsSubdomainProblems, pathSegmentProblems } from '../../validation/names.ts';
import { defaultMatch, matchErrors } from './match-rules.ts';
import { mutableErrors, policiesShared } from './policies.ts';

type BindingSpec = v1.MutatingAdmissionPolicyBindingSpec;
interface PolicyBinding extends KubeObject {
  readonly spec: BindingSpec;
}

const actions: readonly string[] = ['Audit', 'Deny', 'Warn'];

function paramErrors({ name = '', selector, parameterNotFoundAction }: v1.ParamRef): readonly FieldError[] {
  const path = 'spec.paramRef';
  const exclusive = 'name and selector are mutually exclusive';
  return [
    ...(name === '' ? [] : invalidAll(`${path}.name`, name, pathSegmentProblems(name))),
    ...validateLabelSelector(selector, `${path}.selector`),
    ...(name !== '' && selector
      ? [forbidden(`${path}.name`, exclusive), forbidden(`${path}.selector`, exclusive)]
      : []),
    ...(name === '' && !selector ? [requiredField(path, 'one of name or selector must be specified')] : []),
    ...requireOneOf(`${path}.parameterNotFoundAction`, parameterNotFoundAction, ['Deny', 'Allow']),
  ];
}

function bindingErrors({ policyName = '', paramRef, matchResources }: BindingSpec): readonly FieldError[] {
  return [
    ...notEmpty('spec.policyName', policyName),
    ...(policyName === '' ? [] : invalidAll('spec.policyName', policyName, dnsSubdomainProblems(policyName))),
    ...(paramRef ? paramErrors(paramRef) : []),
    ...matchErrors(matchResources, 'spec.matchResources'),
  ];
}

function actionErrors(chosen: readonly string[] = []): readonly FieldError[] {
  const path = 'spec.validationActions';
  const again = findRepeatedIndexes(chosen, (action) => action);
  const twice =
    'must not contain both Deny and Warn (repeating the same validation failure information in the API response and headers serves no purpose)';
  return [
    ...checkEach(chosen, path, (action, at, index) => [
      ...(actions.includes(action) ? [] : [notSupported(at, action, actions)]),
      ...(again.has(index) ? [duplicateField(at, action)] : []),
    ]),
    ...(chosen.includes('Deny') && chosen.includes('Warn') ? [invalidField(path, chosen, twice)] : []),
    ...(chosen.length === 0 ? [requiredField(path)] : []),
  ];
}

function defaults<T extends PolicyBinding>(object: T): T {
  const { matchResources: match } = object.spec;
  return match ? { ...object, spec: { ...object.spec, matchResources: defaultMatch(match) } } : object;
}

function columns<T extends PolicyBinding>(): readonly Column<T>[] {
  return [
    nameColumn,
    textColumn<T>(
      { name: 'PolicyName', description: 'The name of the bound policy.' },
      ({ spec }) => spec.policyName ?? '',
    ),
    textColumn<T>(
      { name: 'ParamRef', description: "The objects that hold the policy's parameters." },
      ({ spec: { paramRef } }) => {
        if (!paramRef) return '<unset>';
        const { name = '', namespace = '' } = paramRef;
        if (name !== '') return `${namespace || '*'}/${name}`;
        return namespace === '' ? '*' : `${namespace}/*`;
      },
    ),
    ageColumn,
  ];
}

export const validatingAdmissionPolicyBindings = defineKind<ValidatingAdmissionPolicyBinding>({
  ...policiesShared,
  kind: 'ValidatingAdmissionPolicyBinding',
  plural: 'validatingadmissionpolicybindings',
  model: loadModel('admissionregistration/v1', 'ValidatingAdmissionPolicyBinding'),
  columns: columns(),
  defaults,
  validate: ({ spec }) => [...bindingErrors(spec), ...actionErrors(spec.validationActions)],
  raisesGeneration: whenFieldChanged('spec'),
});

export const mutatingAdmissionPolicyBindings = defineKind<MutatingAdmissionPolicyBinding>({
  ...policiesShared,
  kind: 'MutatingAdmissionPolicyBinding',
  plural: 'mutatingadmissionpolicybindings',
  model: loadModel('admissionregistration/v1', 'MutatingAdmissionPolicyBinding'),
  columns: columns(),
  defaults,
  validate: ({ spec }) => [...bindingErrors(spec), ...mutableErrors(spec.matchResources, 'spec.matchResources')],
  raisesGeneration: whenFieldChanged('spec'),
});
