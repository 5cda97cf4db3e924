/** Defines the ResourceQuota kind, which limits the total resources and the number of objects in a namespace. */
import { withRoundedLists } from '../../amounts.ts';
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, collectErrors, invalidField, requiredField } from '../../field-error.ts';
import type {
  ResourceList,
  ResourceQuota,
  ResourceQuotaSpec,
  ScopedResourceSelectorRequirement,
} from '../../object.ts';
import { deepEqual, getOwnEntry } from '../../object-rules.ts';
import { loadModel } from '../../schema/model-of.ts';
import { fieldIsImmutable } from '../../validation/metadata.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { amountErrors, isQuotaResource, resourceNameErrors } from '../../validation/resource-names.ts';

const countsOfPods = ['pods'];
const computeOfPods = ['cpu', 'memory', 'limits.cpu', 'limits.memory', 'requests.cpu', 'requests.memory'];
const ofPods = [...countsOfPods, ...computeOfPods];

/** Maps each quota scope to the standard resources that a quota with that scope may limit. */
const scopes: Readonly<Record<string, readonly string[]>> = {
  Terminating: ofPods,
  NotTerminating: ofPods,
  BestEffort: countsOfPods,
  NotBestEffort: ofPods,
  PriorityClass: ofPods,
  CrossNamespacePodAffinity: ofPods,
  VolumeAttributesClass: ['persistentvolumeclaims', 'requests.storage'],
};
const opposites = [
  ['BestEffort', 'NotBestEffort'],
  ['Terminating', 'NotTerminating'],
];
/** The scopes that a scope selector can use only with the operator `Exists`, because they have no values. */
const withoutValue = ['BestEffort', 'NotBestEffort', 'Terminating', 'NotTerminating', 'CrossNamespacePodAffinity'];

function amountsErrors(amounts: ResourceList | undefined, path: string): readonly FieldError[] {
  return collectErrors(Object.entries(amounts ?? {}), ([name, amount]) => {
    const at = `${path}[${name}]`;
    const isKnown = name.includes('/') || isQuotaResource(name);
    return [
      ...resourceNameErrors(at, name),
      ...(isKnown ? [] : [invalidField(at, name, 'must be a standard resource for quota')]),
      ...amountErrors(at, name, amount),
    ];
  });
}

/** Returns true if the quota limits a standard resource that one of the named scopes does not support. */
function fitNot({ hard = {} }: ResourceQuotaSpec, names: readonly string[]): boolean {
  const limited = Object.keys(hard).filter((name) => isQuotaResource(name));
  return Object.entries(scopes).some(
    ([scope, fitting]) => names.includes(scope) && limited.some((name) => !fitting.includes(name)),
  );
}

function areOpposite(names: readonly string[]): boolean {
  return opposites.some((pair) => pair.every((name) => names.includes(name)));
}

/**
 * Validates `spec.scopes`. Each error shows the whole list, so each problem is reported only once, however many scopes
 * have it.
 */
function scopeErrors(spec: ResourceQuotaSpec): readonly FieldError[] {
  const { scopes: names = [] } = spec;
  const wrong = (detail: string): FieldError => invalidField('spec.scopes', names, detail);
  return [
    ...(names.every((scope) => Object.hasOwn(scopes, scope)) ? [] : [wrong('unsupported scope')]),
    ...(fitNot(spec, names) ? [wrong('unsupported scope applied to resource')] : []),
    ...(areOpposite(names) ? [wrong('conflicting scopes')] : []),
  ];
}

function operatorErrors({ scopeName, operator, values = [] }: ScopedResourceSelectorRequirement, path: string) {
  const field = `${path}.operator`;
  const onlyExists =
    "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating, ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or ResourceQuotaScopeCrossNamespacePodAffinity";
  const wrongScope =
    withoutValue.includes(scopeName) && operator !== 'Exists' ? [invalidField(field, operator, onlyExists)] : [];
  switch (operator) {
    case 'In':
    case 'NotIn':
      if (values.length > 0) return wrongScope;
      return [
        ...wrongScope,
        requiredField(
          `${path}.values`,
          "must be at least one value when `operator` is 'In' or 'NotIn' for scope selector",
        ),
      ];
    case 'Exists':
    case 'DoesNotExist':
      if (values.length === 0) return wrongScope;
      return [
        ...wrongScope,
        invalidField(
          `${path}.values`,
          values,
          "must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector",
        ),
      ];
    default:
      return [...wrongScope, invalidField(field, operator, 'not a valid selector operator')];
  }
}

/** Validates `spec.scopeSelector`. As in Kubernetes, the field paths in the errors have no item index. */
function selectorErrors(spec: ResourceQuotaSpec): readonly FieldError[] {
  const { matchExpressions: expressions = [] } = spec.scopeSelector ?? {};
  const path = 'spec.scopeSelector.matchExpressions';
  const names = expressions.map(({ scopeName }) => scopeName);
  return [
    ...expressions.flatMap((expression) => [
      ...(Object.hasOwn(scopes, expression.scopeName)
        ? []
        : [invalidField(`${path}.scopeName`, expression.scopeName, 'unsupported scope')]),
      ...operatorErrors(expression, path),
    ]),
    ...(fitNot(spec, names) ? [invalidField(path, spec.scopeSelector, 'unsupported scope applied to resource')] : []),
    ...(areOpposite(names) ? [invalidField(path, spec.scopes, 'conflicting scopes')] : []),
  ];
}

function validateQuota({ spec }: ResourceQuota): readonly FieldError[] {
  return [...amountsErrors(spec.hard, 'spec.hard'), ...scopeErrors(spec), ...selectorErrors(spec)];
}

/** Checks that an update does not change `spec.scopes`. The order of the scopes is ignored. */
function scopesChange({ spec }: ResourceQuota, { spec: old }: ResourceQuota): readonly FieldError[] {
  const sorted = (names: readonly string[] = []): readonly string[] => [...new Set(names)].toSorted();
  return deepEqual(sorted(spec.scopes), sorted(old.scopes))
    ? []
    : [invalidField('spec.scopes', spec.scopes, fieldIsImmutable)];
}

/** Formats a quota's usage, such as `cpu: 500m/2, pods: 2/10`, for the resources that `isShown` selects. */
function usageText({ status }: ResourceQuota, isShown: (name: string) => boolean): string {
  const { hard = {}, used = {} } = status ?? {};
  return Object.keys(hard)
    .filter(isShown)
    .toSorted()
    .map((name) => `${name}: ${getOwnEntry(used, name) ?? '0'}/${hard[name] ?? ''}`)
    .join(', ');
}

const isLimit = (name: string): boolean => name.startsWith('limits.');

export const resourceQuotas = defineKind<ResourceQuota>({
  group: '',
  version: 'v1',
  kind: 'ResourceQuota',
  plural: 'resourcequotas',
  shortNames: ['quota'],
  namespaced: true,
  model: loadModel('core/v1', 'ResourceQuota'),
  nameRule: dnsSubdomainProblems,
  checksNameOnCreateOnly: true,
  columns: [
    nameColumn,
    textColumn(
      { name: 'Request', description: 'The current usage and the quota for resource requests and object counts.' },
      (quota) => usageText(quota, (name) => !isLimit(name)),
    ),
    textColumn({ name: 'Limit', description: 'The current usage and the quota for resource limits.' }, (quota) =>
      usageText(quota, isLimit),
    ),
    ageColumn,
  ],
  defaults: (object) => ({ ...object, spec: withRoundedLists(object.spec, 'hard') }),
  statusDefaults: (object) => ({ ...object, status: withRoundedLists(object.status ?? {}, 'hard', 'used') }),
  validate: validateQuota,
  validateUpdate: (object, old) => [...validateQuota(object), ...scopesChange(object, old)],
  validateStatusUpdate: ({ status }) => [
    ...amountsErrors(status?.hard, 'status.hard'),
    ...amountsErrors(status?.used, 'status.used'),
  ],
  strategy: { deleteAnswer: 'object' },
});
