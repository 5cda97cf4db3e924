/**
 * Defines the LimitRange kind, which sets minimum, maximum and default resources for the containers, pods and
 * PersistentVolumeClaims in a namespace.
 */
import { withRoundedLists } from '../../amounts.ts';
import { getOwnEntry, withMetadata } from '../../object-rules.ts';
import { createdColumn, nameColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { duplicateField, type FieldError, forbidden, invalidField, requiredField } from '../../field-error.ts';
import type { LimitRange, LimitRangeItem, ResourceList } from '../../object.ts';
import { compareQuantities, parseQuantity } from '../../units/quantity.ts';
import { loadModel } from '../../schema/model-of.ts';
import { checkEach, findRepeatedIndexes } from '../../validation/checks.ts';
import { invalidAll } from '../../validation/metadata.ts';
import { dnsSubdomainProblems, qualifiedNameProblems } from '../../validation/names.ts';
import { containerResourceErrors, isOvercommitAllowed, resourceNameErrors } from '../../validation/resource-names.ts';

const types = ['Container', 'PersistentVolumeClaim', 'Pod'];
const bounds = ['max', 'min', 'default', 'defaultRequest', 'maxLimitRequestRatio'] as const;
type Bound = (typeof bounds)[number];

/** The name of each bound in error messages. */
const words: Readonly<Record<Bound, string>> = {
  min: 'min',
  max: 'max',
  default: 'default',
  defaultRequest: 'default request',
  maxLimitRequestRatio: 'ratio',
};
/**
 * The ordering constraints between the bounds of a resource: `low` must not exceed `high`. If it does, the error is
 * reported for the field `named`, and its message quotes the value of the field `shown`.
 */
const ascending: readonly (readonly [low: Bound, high: Bound, named: Bound, shown: Bound])[] = [
  ['min', 'max', 'min', 'min'],
  ['min', 'defaultRequest', 'defaultRequest', 'defaultRequest'],
  ['defaultRequest', 'max', 'defaultRequest', 'defaultRequest'],
  ['defaultRequest', 'default', 'defaultRequest', 'defaultRequest'],
  ['min', 'default', 'default', 'min'],
  ['default', 'max', 'default', 'max'],
];

function amountOf(item: LimitRangeItem, bound: Bound, name: string): string | undefined {
  const list: ResourceList | undefined = item[bound];
  return getOwnEntry(list, name);
}

function isAbove(a: string, b: string): boolean {
  return compareQuantities(parseQuantity(a), parseQuantity(b)) > 0;
}

/**
 * Validates `maxLimitRequestRatio` for one resource. The ratio must be at least 1, and at most `max` divided by `min`.
 */
function ratioErrors(item: LimitRangeItem, name: string, field: string): readonly FieldError[] {
  const [ratio, min, max] = (['maxLimitRequestRatio', 'min', 'max'] as const).map((bound) =>
    amountOf(item, bound, name),
  );
  if (ratio === undefined) return [];
  const nanos = (amount: string): number => Number(parseQuantity(amount).nanos);
  const widest = min === undefined || max === undefined ? Infinity : nanos(max) / nanos(min);
  return [
    ...(isAbove('1', ratio) ? [invalidField(field, ratio, `ratio ${ratio} is less than 1`)] : []),
    ...(nanos(ratio) / 1e9 > widest
      ? [invalidField(field, ratio, `ratio ${ratio} is greater than max/min = ${widest.toFixed(6)}`)]
      : []),
  ];
}

/**
 * Checks that the bounds of one resource are consistent with each other, for example that `min` does not exceed `max`.
 */
function orderErrors(item: LimitRangeItem, name: string, path: string): readonly FieldError[] {
  const [asked, given] = [amountOf(item, 'defaultRequest', name), amountOf(item, 'default', name)];
  const differs = asked !== undefined && given !== undefined && (isAbove(asked, given) || isAbove(given, asked));
  return [
    ...ascending.flatMap(([low, high, named, shown]) => {
      const [lower, upper] = [amountOf(item, low, name), amountOf(item, high, name)];
      if (lower === undefined || upper === undefined || !isAbove(lower, upper)) return [];
      const highWord = low === 'defaultRequest' && high === 'default' ? 'default limit' : words[high];
      const detail = `${words[low]} value ${lower} is greater than ${highWord} value ${upper}`;
      return [invalidField(`${path}.${named}[${name}]`, amountOf(item, shown, name), detail)];
    }),
    ...ratioErrors(item, name, `${path}.maxLimitRequestRatio[${name}]`),
    ...(differs && !isOvercommitAllowed(name)
      ? [
          invalidField(
            `${path}.defaultRequest[${name}]`,
            asked,
            `default value ${given} must equal to defaultRequest value ${asked} in ${name}`,
          ),
        ]
      : []),
  ];
}

function itemErrors(item: LimitRangeItem, path: string): readonly FieldError[] {
  const isPod = item.type === 'Pod';
  const checkName = isPod || item.type === 'Container' ? containerResourceErrors : resourceNameErrors;
  const used: readonly Bound[] = isPod
    ? bounds.filter((bound) => bound !== 'default' && bound !== 'defaultRequest')
    : bounds;
  const names = new Set(used.flatMap((bound) => Object.keys(item[bound] ?? {})));
  const needsStorage = item.type === 'PersistentVolumeClaim' && !item.min?.['storage'] && !item.max?.['storage'];
  return [
    ...typeErrors(`${path}.type`, item.type),
    ...bounds.flatMap((bound) => {
      const listed = Object.keys(item[bound] ?? {});
      if (used.includes(bound)) return listed.flatMap((name) => checkName(`${path}.${bound}[${name}]`, name));
      return listed.length > 0 ? [forbidden(`${path}.${bound}`, "may not be specified when `type` is 'Pod'")] : [];
    }),
    ...(needsStorage
      ? [
          requiredField(
            `${path}.limits`,
            'either minimum or maximum storage value is required, but neither was provided',
          ),
        ]
      : []),
    ...[...names].flatMap((name) => orderErrors(item, name, path)),
  ];
}

function typeErrors(field: string, type: string): readonly FieldError[] {
  const malformed = invalidAll(field, type, qualifiedNameProblems(type));
  if (malformed.length > 0 || type.includes('/') || types.includes(type)) return malformed;
  return [invalidField(field, type, 'must be a standard limit type or fully qualified')];
}

function withDefaultLimits(item: LimitRangeItem): LimitRangeItem {
  if (item.type !== 'Container') return item;
  const limits = { ...item.max, ...item.default };
  const requests = { ...item.min, ...limits, ...item.defaultRequest };
  return {
    ...item,
    ...(Object.keys(limits).length > 0 && { default: limits }),
    ...(Object.keys(requests).length > 0 && { defaultRequest: requests }),
  };
}

export const limitRanges = defineKind<LimitRange>({
  group: '',
  version: 'v1',
  kind: 'LimitRange',
  plural: 'limitranges',
  shortNames: ['limits'],
  namespaced: true,
  model: loadModel('core/v1', 'LimitRange'),
  nameRule: dnsSubdomainProblems,
  columns: [nameColumn, createdColumn],
  defaults: (object) => ({
    ...object,
    spec: {
      ...object.spec,
      limits: object.spec.limits.map((item) => withDefaultLimits(withRoundedLists(item, ...bounds))),
    },
  }),
  validate: ({ spec }) => {
    const again = findRepeatedIndexes(spec.limits, ({ type }) => type);
    return checkEach(spec.limits, 'spec.limits', (item, path, index) => [
      ...(again.has(index) ? [duplicateField(`${path}.type`, item.type)] : []),
      ...itemErrors(item, path),
    ]);
  },
  strategy: {
    allowCreateOnUpdate: true,
    // A LimitRange may be created without a name. As in Kubernetes, it then gets a UUID as its name.
    prepareForCreate: (object) => withMetadata(object, { name: object.metadata.name || (object.metadata.uid ?? '') }),
  },
});
