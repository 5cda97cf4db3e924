/**
 * Defines the FlowSchema kind, which assigns API requests to a priority level and determines how they are divided into
 * flows.
 */
import { ageColumn, integerColumn, nameColumn, none, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import {
  type FieldError,
  duplicateField,
  forbidden,
  invalidField,
  requiredField,
  notSupported,
} from '../../field-error.ts';
import type { flowcontrolV1 as v1 } from '../../object.ts';
import { whenFieldChanged, withOldMetadata } from '../../object-rules.ts';
import { loadModel } from '../../schema/model-of.ts';
import { checkEach, notEmpty, findRepeatedIndexes, wildcardAlone } from '../../validation/checks.ts';
import { invalidAll } from '../../validation/metadata.ts';
import { dnsLabelProblems, dnsSubdomainProblems } from '../../validation/names.ts';

const verbs: readonly string[] = [
  'create',
  'delete',
  'deletecollection',
  'get',
  'list',
  'patch',
  'proxy',
  'update',
  'watch',
];
const lastPrecedence = 10_000;

function subjectErrors(subject: v1.Subject, path: string): readonly FieldError[] {
  const fields = { User: 'user', Group: 'group', ServiceAccount: 'serviceAccount' } as const;
  const { kind } = subject;
  if (kind !== 'User' && kind !== 'Group' && kind !== 'ServiceAccount') {
    return [notSupported(`${path}.kind`, kind, ['Group', 'ServiceAccount', 'User'])];
  }
  const own = subject[fields[kind]];
  const others = Object.entries(fields).filter(([other, field]) => other !== kind && subject[field] !== undefined);
  const at = `${path}.${fields[kind]}`;
  return [
    ...(own
      ? notEmpty(`${at}.name`, own.name)
      : [requiredField(at, `${fields[kind]} is required when subject kind is '${kind}'`)]),
    ...(subject.serviceAccount && kind === 'ServiceAccount' ? accountErrors(subject.serviceAccount, at) : []),
    ...others.map(([other, field]) =>
      forbidden(`${path}.${field}`, `${field} is forbidden when subject kind is not '${other}'`),
    ),
  ];
}

function accountErrors({ name, namespace }: v1.ServiceAccountSubject, path: string): readonly FieldError[] {
  return [
    ...(name === '' || name === '*' ? [] : invalidAll(`${path}.name`, name, dnsSubdomainProblems(name))),
    ...(namespace === ''
      ? [requiredField(`${path}.namespace`, 'must specify namespace for service account')]
      : invalidAll(`${path}.namespace`, namespace, dnsLabelProblems(namespace))),
  ];
}

function verbErrors(asked: readonly string[], path: string): readonly FieldError[] {
  if (asked.length === 0) return [requiredField(path, 'verbs must contain at least one value')];
  if (asked.includes('*')) return wildcardAlone(path, asked, 'verbs');
  return asked.every((verb) => verbs.includes(verb)) ? [] : [notSupported(path, asked, verbs)];
}

function resourceRuleErrors(rule: v1.ResourcePolicyRule, path: string): readonly FieldError[] {
  const { apiGroups, resources, namespaces, clusterScope = false } = rule;
  const nowhere = 'resource rules that are not cluster scoped must supply at least one namespace';
  const intro = "each member of this list must be '*' or a DNS-1123 label; ";
  return [
    ...verbErrors(rule.verbs, `${path}.verbs`),
    ...(apiGroups.length === 0
      ? [requiredField(`${path}.apiGroups`, 'resource rules must supply at least one api group')]
      : wildcardAlone(`${path}.apiGroups`, apiGroups, 'api groups')),
    ...(resources.length === 0
      ? [requiredField(`${path}.resources`, 'resource rules must supply at least one resource')]
      : wildcardAlone(`${path}.resources`, resources, 'resources')),
    ...(namespaces.length === 0 && !clusterScope ? [requiredField(`${path}.namespaces`, nowhere)] : []),
    ...wildcardAlone(`${path}.namespaces`, namespaces, 'namespaces'),
    ...(namespaces.includes('*')
      ? []
      : checkEach(namespaces, `${path}.namespaces`, (namespace, at) =>
          dnsLabelProblems(namespace).map((problem) => invalidField(at, namespace, intro + problem)),
        )),
  ];
}

function urlErrors(url: string, path: string): readonly FieldError[] {
  const stars = url.split('*').length - 1;
  if (url === '') return [invalidField(path, url, 'must not be empty')];
  if (!url.startsWith('/')) return [invalidField(path, url, 'must start with slash')];
  if (url.includes(' ')) return [invalidField(path, url, 'must not contain white-space')];
  if (url.includes('//')) return [invalidField(path, url, 'must not contain double slash')];
  const isPrefix = stars === 0 || (stars === 1 && url.endsWith('/*'));
  return isPrefix ? [] : [invalidField(path, url, 'wildcard can only do suffix matching')];
}

function pathRuleErrors({ verbs: asked, nonResourceURLs: urls }: v1.NonResourcePolicyRule, path: string) {
  const at = `${path}.nonResourceURLs`;
  return [
    ...verbErrors(asked, `${path}.verbs`),
    ...(urls.length === 0 ? [requiredField(at, 'nonResourceURLs must contain at least one value')] : []),
    ...(urls.includes('*') ? wildcardAlone(at, urls, 'non-resource URLs') : checkEach(urls, at, urlErrors)),
  ];
}

function ruleErrors(rule: v1.PolicyRulesWithSubjects, path: string): readonly FieldError[] {
  const { subjects, resourceRules = [], nonResourceRules = [] } = rule;
  const empty = 'at least one of resourceRules and nonResourceRules has to be non-empty';
  return [
    ...(subjects.length === 0 ? [requiredField(`${path}.subjects`, 'subjects must contain at least one value')] : []),
    ...checkEach(subjects, `${path}.subjects`, subjectErrors),
    ...(resourceRules.length + nonResourceRules.length === 0 ? [requiredField(path, empty)] : []),
    ...checkEach(resourceRules, `${path}.resourceRules`, resourceRuleErrors),
    ...checkEach(nonResourceRules, `${path}.nonResourceRules`, pathRuleErrors),
  ];
}

function precedenceErrors({ metadata, spec }: v1.FlowSchema): readonly FieldError[] {
  const { matchingPrecedence: value } = spec;
  const refuse = (detail: string): readonly FieldError[] => [invalidField('spec.matchingPrecedence', value, detail)];
  if (value <= 0) return refuse('must be a positive value');
  if (value > lastPrecedence) return refuse(`must not be greater than ${lastPrecedence}`);
  if (value > 1 || metadata.name === 'exempt') return [];
  return refuse("only the schema named 'exempt' may have matchingPrecedence 1");
}

function validateSchema(schema: v1.FlowSchema): readonly FieldError[] {
  const { distinguisherMethod: method, priorityLevelConfiguration: level, rules } = schema.spec;
  const methods = ['ByNamespace', 'ByUser'];
  const levelPath = 'spec.priorityLevelConfiguration.name';
  return [
    ...precedenceErrors(schema),
    ...(method && !methods.includes(method.type)
      ? [notSupported('spec.distinguisherMethod.type', method.type, methods)]
      : []),
    ...(level.name === ''
      ? [requiredField(levelPath, 'must reference a priority level')]
      : invalidAll(levelPath, level.name, dnsSubdomainProblems(level.name))),
    ...checkEach(rules, 'spec.rules', ruleErrors),
  ];
}

/** Validates the status conditions of a FlowSchema or PriorityLevelConfiguration. */
export function flowConditionErrors(conditions: readonly v1.FlowSchemaCondition[] | undefined): readonly FieldError[] {
  const again = findRepeatedIndexes(conditions, ({ type }) => type);
  return checkEach(conditions, 'status.conditions', ({ type }, path, index) => [
    ...notEmpty(`${path}.type`, type),
    ...(again.has(index) ? [duplicateField(`${path}.type`, type)] : []),
  ]);
}

export const flowSchemas = defineKind<v1.FlowSchema>({
  group: 'flowcontrol.apiserver.k8s.io',
  version: 'v1',
  kind: 'FlowSchema',
  plural: 'flowschemas',
  namespaced: false,
  model: loadModel('flowcontrol/v1', 'FlowSchema'),
  nameRule: dnsSubdomainProblems,
  columns: [
    nameColumn,
    textColumn(
      { name: 'PriorityLevel', description: 'The priority level that matching requests are assigned to.' },
      ({ spec }) => spec.priorityLevelConfiguration.name,
    ),
    integerColumn(
      { name: 'MatchingPrecedence', description: 'The matching order: FlowSchemas with lower values are tried first.' },
      ({ spec }) => spec.matchingPrecedence,
    ),
    textColumn(
      { name: 'DistinguisherMethod', description: 'How matching requests are divided into flows.' },
      ({ spec }) => spec.distinguisherMethod?.type ?? none,
    ),
    ageColumn,
    textColumn(
      { name: 'MissingPL', description: 'Whether the referenced priority level is missing.' },
      ({ status }) => {
        const dangling = status?.conditions?.find(({ type }) => type === 'Dangling');
        return dangling?.status ?? '?';
      },
    ),
  ],
  defaults: (object) => ({
    ...object,
    spec: { ...object.spec, matchingPrecedence: object.spec.matchingPrecedence || 1000 },
  }),
  validate: validateSchema,
  validateStatusUpdate: ({ status }) => flowConditionErrors(status?.conditions),
  raisesGeneration: whenFieldChanged('spec'),
  strategy: { statusKeeps: [['metadata']], prepareForStatusUpdate: withOldMetadata },
});
