/**
 * Evaluates label selectors. A query string or LabelSelector object is compiled once into a list of requirements, all
 * of which must match. The empty list selects everything. The grammar and the messages follow the `labels` package of
 * apimachinery.
 */
import type { LabelSelector, StringMap } from '../object.ts';
import { getOwnEntry } from '../object-rules.ts';

export type LabelOperator = 'in' | 'notin' | 'exists' | 'missing' | 'greater' | 'less';

export interface LabelRequirement {
  readonly key: string;
  readonly operator: LabelOperator;
  readonly values: ReadonlySet<string>;
}
export type LabelRequirements = readonly LabelRequirement[];

/** Selects every object. */
export const everything: LabelRequirements = [];
/** A selector that matches no object, because its only requirement is `in` with an empty set of values. */
export const nothing: LabelRequirements = [{ key: '', operator: 'in', values: new Set() }];

function holds({ key, operator, values }: LabelRequirement, labels: StringMap): boolean {
  const value = Object.hasOwn(labels, key) ? labels[key] : undefined;
  switch (operator) {
    case 'in':
      return value !== undefined && values.has(value);
    case 'notin':
      return value === undefined || !values.has(value);
    case 'exists':
      return value !== undefined;
    case 'missing':
      return value === undefined;
    case 'greater':
    case 'less':
      return compares(operator, value, values);
  }
}

/** Returns true if the string is a signed 64-bit integer, as the `Gt` and `Lt` operators require. */
export function isInt64(text: string): boolean {
  return /^[+-]?[0-9]{1,19}$/u.test(text) && BigInt.asIntN(64, BigInt(text)) === BigInt(text);
}

function compares(operator: 'greater' | 'less', value: string | undefined, values: ReadonlySet<string>): boolean {
  const [bound] = values;
  if (value === undefined || bound === undefined || !isInt64(value) || !isInt64(bound)) return false;
  return operator === 'greater' ? BigInt(value) > BigInt(bound) : BigInt(value) < BigInt(bound);
}

export function matchesLabels(requirements: LabelRequirements, labels: StringMap | undefined): boolean {
  return requirements.every((requirement) => holds(requirement, labels ?? {}));
}

const objectOperators: Readonly<Record<string, LabelOperator>> = {
  In: 'in',
  NotIn: 'notin',
  Exists: 'exists',
  DoesNotExist: 'missing',
  Gt: 'greater',
  Lt: 'less',
};

/** Compiles a map of labels, such as `matchLabels` or a Service's selector, into equality requirements. */
export function requirementsOfMap(labels: StringMap | undefined): LabelRequirements {
  return Object.entries(labels ?? {}).map(([key, value]) => ({ key, operator: 'in', values: new Set([value]) }));
}

/**
 * Compiles one expression of a LabelSelector or of a node selector term. An expression with an invalid operator matches
 * nothing.
 */
export function compileRequirement(expression: {
  readonly key: string;
  readonly operator: string;
  readonly values?: readonly string[] | undefined;
}): LabelRequirement {
  const operator = getOwnEntry(objectOperators, expression.operator);
  if (operator === undefined) return { key: expression.key, operator: 'in', values: new Set() };
  return { key: expression.key, operator, values: new Set(expression.values) };
}

/** Compiles a LabelSelector. An absent selector matches nothing, and an empty selector matches everything. */
export function compileLabelSelector(selector: LabelSelector | undefined): LabelRequirements {
  if (selector === undefined) return nothing;
  return [...requirementsOfMap(selector.matchLabels), ...(selector.matchExpressions ?? []).map(compileRequirement)];
}

function requirementText({ key, operator, values }: LabelRequirement): string {
  const sorted = [...values].sort();
  switch (operator) {
    case 'exists':
      return key;
    case 'missing':
      return `!${key}`;
    case 'greater':
      return `${key}>${sorted.join(',')}`;
    case 'less':
      return `${key}<${sorted.join(',')}`;
    case 'notin':
      return `${key} notin (${sorted.join(',')})`;
    case 'in':
      return sorted.length === 1 ? `${key}=${sorted[0]}` : `${key} in (${sorted.join(',')})`;
  }
}

/** Formats a selector as a query string that `parseLabelSelector` accepts, with the requirements sorted by key. */
export function labelSelectorText(requirements: LabelRequirements): string {
  return [...requirements]
    .sort((a, b) => (a.key < b.key ? -1 : a.key > b.key ? 1 : 0))
    .map(requirementText)
    .join(',');
}
