/**
 * Defines the ValidatingAdmissionPolicy and MutatingAdmissionPolicy kinds. A policy has CEL rules that validate or
 * mutate objects before they are stored.
 */
import { type Compiled, isKeyword, isProgram, types } from '@flotilla/cel';
import {
  conditionScope,
  conditionScopeWithParams,
  type PolicyScope,
  policyScope,
} from '../../expressions/admission.ts';
import { jsonPatchType, wholeObjectType } from '../../expressions/patch-types.ts';
import { ageColumn, integerColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, duplicateField, invalidField, requiredField, notSupported } from '../../field-error.ts';
import type {
  MutatingAdmissionPolicy,
  Mutation,
  ValidatingAdmissionPolicy,
  Validation,
  Variable,
  admissionregistrationV1 as v1,
} from '../../object.ts';
import { whenFieldChanged, withResetMetadata } from '../../object-rules.ts';
import { loadModel } from '../../schema/model-of.ts';
import { checkEach, knownValue, notEmpty, requireOneOf, findRepeatedIndexes } from '../../validation/checks.ts';
import { validateConditions } from '../../validation/conditions.ts';
import { invalidAll } from '../../validation/metadata.ts';
import { dns1035LabelProblems, dnsSubdomainProblems, qualifiedNameProblems } from '../../validation/names.ts';
import { expressionErrors } from './expressions.ts';
import { conditionErrors, defaultMatch, failurePolicies, matchErrors, reinvocationPolicies } from './match-rules.ts';

/** The spec fields that validating and mutating admission policies have in common. */
type Policy = Pick<
  v1.MutatingAdmissionPolicySpec,
  'paramKind' | 'matchConstraints' | 'matchConditions' | 'variables' | 'failurePolicy'
>;

const mutable: readonly string[] = ['*', 'CONNECT', 'CREATE', 'UPDATE'];
const reasons: readonly string[] = ['Forbidden', 'Invalid', 'RequestEntityTooLarge'];
const annotationsMax = 20;
const annotationExpressionMaxBytes = 5 * 1024;

function paramKindErrors({ apiVersion = '', kind = '' }: v1.ParamKind, path: string): readonly FieldError[] {
  const [first = '', second, ...more] = apiVersion.split('/');
  const [group, version] = second === undefined ? ['', first] : [first, second];
  const at = `${path}.apiVersion`;
  const badVersion = (): readonly FieldError[] => {
    if (apiVersion === '') return [requiredField(at)];
    if (more.length > 0) return [invalidField(at, apiVersion, `unexpected GroupVersion string: ${apiVersion}`)];
    if (version === '') return [invalidField(at, apiVersion, 'version must be specified')];
    return [
      ...(group === '' ? [] : invalidAll(at, group, dnsSubdomainProblems(group))),
      ...invalidAll(at, version, dns1035LabelProblems(version)),
    ];
  };
  const problems = kind === '' ? [] : dns1035LabelProblems(kind.toLowerCase());
  const mixedCase = 'may have mixed case, but should otherwise match: ';
  return [
    ...badVersion(),
    ...notEmpty(`${path}.kind`, kind),
    ...(problems.length > 0 ? [invalidField(`${path}.kind`, kind, mixedCase + problems.join(','))] : []),
  ];
}

function variableErrors({ name, expression }: Variable, path: string, compiled: Compiled | undefined) {
  const isIdentifier = /^[_a-zA-Z][_a-zA-Z0-9]*$/u.test(name) && !isKeyword(name);
  return [
    ...(name === '' || isIdentifier ? notEmpty(`${path}.name`, name, 'name is not specified') : []),
    ...(name !== '' && !isIdentifier ? [invalidField(`${path}.name`, name, 'must be a valid CEL identifier')] : []),
    ...notEmpty(`${path}.expression`, expression.trim(), 'expression is not specified'),
    ...(expression.trim() !== '' && compiled && !isProgram(compiled)
      ? [invalidField(`${path}.expression`, expression, compiled.problem)]
      : []),
  ];
}

function policyErrors(spec: Policy, scope: PolicyScope): readonly FieldError[] {
  const { matchConstraints: match } = spec;
  return [
    ...knownValue('spec.failurePolicy', spec.failurePolicy, failurePolicies),
    ...(spec.paramKind ? paramKindErrors(spec.paramKind, 'spec.paramKind') : []),
    ...(match ? matchErrors(match, 'spec.matchConstraints') : [requiredField('spec.matchConstraints')]),
    ...(match && (match.resourceRules ?? []).length === 0
      ? [requiredField('spec.matchConstraints.resourceRules')]
      : []),
    ...conditionErrors(
      spec.matchConditions,
      'spec.matchConditions',
      spec.paramKind ? conditionScopeWithParams : conditionScope,
    ),
    ...checkEach(spec.variables, 'spec.variables', (variable, path, index) =>
      variableErrors(variable, path, scope.declared[index]),
    ),
  ];
}

/**
 * Rejects the operations that a mutating policy can't match. `DELETE` is not allowed, because a delete request has no
 * object to mutate.
 */
export function mutableErrors(match: v1.MatchResources | undefined, path: string): readonly FieldError[] {
  return (match?.resourceRules ?? [])
    .flatMap(({ operations = [] }) => operations)
    .filter((operation) => !mutable.includes(operation))
    .map((operation) => notSupported(`${path}.resourceRules.operations`, operation, mutable));
}

function validationErrors(validation: Validation, path: string, { scope, texts }: PolicyScope): readonly FieldError[] {
  const { expression, message = '', messageExpression = '', reason } = validation;
  const isBlank = (value: string): boolean => value !== '' && value.trim() === '';
  return [
    ...notEmpty(`${path}.expression`, expression.trim(), 'expression is not specified'),
    ...expressionErrors(`${path}.expression`, expression.trim(), { scope, wanted: [types.bool] }),
    ...expressionErrors(`${path}.messageExpression`, messageExpression.trim(), {
      scope: texts,
      wanted: [types.string],
    }),
    ...(isBlank(messageExpression)
      ? [invalidField(`${path}.messageExpression`, messageExpression, 'must be non-empty if specified')]
      : []),
    ...(isBlank(message) ? [invalidField(`${path}.message`, message, 'must be non-empty if specified')] : []),
    // oxlint-disable-next-line mechanisms/no-error-text -- this validates a user's field
    ...(/[\n\r]/u.test(message.trim())
      ? [invalidField(`${path}.message`, message, 'must not contain line breaks')]
      : []),
    ...knownValue(`${path}.reason`, reason, reasons),
  ];
}

function annotationErrors(
  { metadata, spec }: ValidatingAdmissionPolicy,
  { scope }: PolicyScope,
): readonly FieldError[] {
  const { auditAnnotations: annotations = [] } = spec;
  const again = findRepeatedIndexes(annotations, ({ key }) => key);
  const tooMany = `must not have more than ${annotationsMax} auditAnnotations`;
  const tooLong = `must not exceed ${annotationExpressionMaxBytes} bytes in length`;
  return [
    ...(annotations.length > annotationsMax
      ? [invalidField('spec.auditAnnotations', annotations.length, tooMany)]
      : []),
    ...checkEach(annotations, 'spec.auditAnnotations', ({ key, valueExpression }, path, index) => [
      ...invalidAll(`${path}.key`, `${metadata.name}/${key}`, qualifiedNameProblems(`${metadata.name}/${key}`)),
      ...notEmpty(`${path}.valueExpression`, valueExpression.trim(), 'valueExpression is not specified'),
      ...(Buffer.byteLength(valueExpression.trim()) > annotationExpressionMaxBytes
        ? [requiredField(`${path}.valueExpression`, tooLong)]
        : expressionErrors(`${path}.valueExpression`, valueExpression.trim(), {
            scope,
            wanted: [types.string, types.nullType],
          })),
      ...(again.has(index) ? [duplicateField(`${path}.key`, key)] : []),
    ]),
  ];
}

function validateValidating(policy: ValidatingAdmissionPolicy): readonly FieldError[] {
  const { validations = [], auditAnnotations = [] } = policy.spec;
  const scope = policyScope(policy.spec);
  const nothing = 'validations or auditAnnotations must contain at least one item';
  return [
    ...policyErrors(policy.spec, scope),
    ...(validations.length + auditAnnotations.length === 0
      ? [requiredField('spec.validations', nothing), requiredField('spec.auditAnnotations', nothing)]
      : []),
    ...checkEach(validations, 'spec.validations', (validation, path) => validationErrors(validation, path, scope)),
    ...annotationErrors(policy, scope),
  ];
}

function statusErrors({ status }: ValidatingAdmissionPolicy): readonly FieldError[] {
  return [
    ...checkEach(status?.typeChecking?.expressionWarnings, 'status.typeChecking.expressionWarnings', (one, path) => [
      ...notEmpty(`${path}.warning`, one.warning),
      ...notEmpty(`${path}.fieldRef`, one.fieldRef.trim()),
      ...(/^\s*[^\s\p{L}\d_.[$@"'+-]/u.test(one.fieldRef)
        ? [invalidField(`${path}.fieldRef`, one.fieldRef, 'invalid JSONPath: unrecognized character in action')]
        : []),
    ]),
    ...validateConditions(status?.conditions, 'status.conditions'),
  ];
}

function mutationErrors(
  { patchType, jsonPatch, applyConfiguration }: Mutation,
  path: string,
  { scope }: PolicyScope,
): readonly FieldError[] {
  const expected = { JSONPatch: jsonPatch, ApplyConfiguration: applyConfiguration };
  if (patchType !== 'JSONPatch' && patchType !== 'ApplyConfiguration') {
    return requireOneOf(`${path}.patchType`, patchType, ['ApplyConfiguration', 'JSONPatch']);
  }
  const own = patchType === 'JSONPatch' ? 'jsonPatch' : 'applyConfiguration';
  const other = patchType === 'JSONPatch' ? 'applyConfiguration' : 'jsonPatch';
  const wanted = [patchType === 'JSONPatch' ? types.list(jsonPatchType) : wholeObjectType];
  const patch = expected[patchType];
  const hasOther = patchType === 'JSONPatch' ? applyConfiguration !== undefined : jsonPatch !== undefined;
  return [
    ...(patch
      ? [
          ...notEmpty(`${path}.${own}.expression`, patch.expression?.trim()),
          ...expressionErrors(`${path}.${own}.expression`, patch.expression?.trim() ?? '', { scope, wanted }),
        ]
      : [requiredField(`${path}.${own}`, `must be specified when patchType is ${patchType}`)]),
    ...(hasOther
      ? [invalidField(`${path}.${other}`, `{${other}}`, `must not be specified when patchType is ${patchType}`)]
      : []),
  ];
}

function validateMutating({ spec }: MutatingAdmissionPolicy): readonly FieldError[] {
  const { mutations = [] } = spec;
  const scope = policyScope(spec);
  return [
    ...policyErrors(spec, scope),
    ...mutableErrors(spec.matchConstraints, 'spec.matchConstraints'),
    ...(mutations.length === 0 ? [requiredField('spec.mutations', 'mutations must contain at least one item')] : []),
    ...checkEach(mutations, 'spec.mutations', (mutation, path) => mutationErrors(mutation, path, scope)),
    ...requireOneOf('spec.reinvocationPolicy', spec.reinvocationPolicy, reinvocationPolicies),
  ];
}

function defaultPolicy<S extends Policy>(spec: S): S {
  const { matchConstraints: match } = spec;
  return {
    ...spec,
    failurePolicy: spec.failurePolicy ?? 'Fail',
    ...(match && { matchConstraints: defaultMatch(match) }),
  };
}

export const policiesShared = {
  group: 'admissionregistration.k8s.io',
  version: 'v1',
  categories: ['api-extensions'],
  namespaced: false,
  nameRule: dnsSubdomainProblems,
  takesPlainFinalizers: true,
  strategy: { allowUnconditionalUpdate: false },
} as const;

function paramKindText({ paramKind }: Policy): string {
  return paramKind ? `${paramKind.apiVersion ?? ''}/${paramKind.kind ?? ''}` : '<unset>';
}

export const validatingAdmissionPolicies = defineKind<ValidatingAdmissionPolicy>({
  ...policiesShared,
  kind: 'ValidatingAdmissionPolicy',
  plural: 'validatingadmissionpolicies',
  model: loadModel('admissionregistration/v1', 'ValidatingAdmissionPolicy'),
  columns: [
    nameColumn,
    integerColumn(
      { name: 'Validations', description: 'The number of validations in the policy.' },
      ({ spec }) => spec.validations?.length ?? 0,
    ),
    textColumn({ name: 'ParamKind', description: "The API version and kind of the policy's parameters." }, ({ spec }) =>
      paramKindText(spec),
    ),
    ageColumn,
  ],
  defaults: (object) => ({ ...object, spec: defaultPolicy(object.spec) }),
  validate: validateValidating,
  validateStatusUpdate: statusErrors,
  raisesGeneration: whenFieldChanged('spec'),
  strategy: { ...policiesShared.strategy, statusKeeps: [['metadata']], prepareForStatusUpdate: withResetMetadata },
});

export const mutatingAdmissionPolicies = defineKind<MutatingAdmissionPolicy>({
  ...policiesShared,
  kind: 'MutatingAdmissionPolicy',
  plural: 'mutatingadmissionpolicies',
  model: loadModel('admissionregistration/v1', 'MutatingAdmissionPolicy'),
  columns: [
    nameColumn,
    integerColumn(
      { name: 'Mutations', description: 'The number of mutations in the policy.' },
      ({ spec }) => spec.mutations?.length ?? 0,
    ),
    textColumn({ name: 'ParamKind', description: "The API version and kind of the policy's parameters." }, ({ spec }) =>
      paramKindText(spec),
    ),
    ageColumn,
  ],
  defaults: (object) => ({ ...object, spec: defaultPolicy(object.spec) }),
  validate: validateMutating,
  raisesGeneration: whenFieldChanged('spec'),
});
