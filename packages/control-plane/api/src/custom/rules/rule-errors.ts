/**
 * Validates the CEL rules in a CustomResourceDefinition. A CRD is rejected if one of its rules does not compile or has
 * too high an estimated cost.
 */
import { isProgram } from '@flotilla/cel';
import { type FieldError, forbidden, invalidField, requiredField, notSupported } from '../../field-error.ts';
import type { apiextensionsV1 as v1 } from '../../object.ts';
import { checkEach } from '../../validation/checks.ts';
import { entrySchema, everySchema, type JsonSchema, structuralSubschemas } from '../schema/json-schema.ts';
import { type CompiledRule, type CompiledRules, compiledRules, resolveRuleFieldPath } from './compiled-rules.ts';

/**
 * The maximum estimated cost of one CEL expression, summed over all values in an object that the expression applies to.
 */
const expressionCostMax = 10_000_000;
const schemaCostMax = 100_000_000;
const maxRequestBytes = 3 * 1024 * 1024;
const reasons = ['FieldValueDuplicate', 'FieldValueForbidden', 'FieldValueInvalid', 'FieldValueRequired'];

function wordingErrors(rule: v1.ValidationRule, path: string, schema: JsonSchema): readonly FieldError[] {
  const { message = '', messageExpression = '', reason, fieldPath = '' } = rule;
  const hasBreaks = (text: string): boolean => /[\n\r]/u.test(text);
  const [text, told] = [rule.rule.trim(), message.trim()];
  const empty = 'must be non-empty if specified';
  const textErrors = (): readonly FieldError[] => {
    if (text === '') return [requiredField(`${path}.rule`, 'rule is not specified')];
    if (message !== '' && told === '') return [invalidField(`${path}.message`, message, empty)];
    if (hasBreaks(told)) return [invalidField(`${path}.message`, message, 'must not contain line breaks')];
    if (!hasBreaks(text) || told !== '') return [];
    return [requiredField(`${path}.message`, 'message must be specified if rule contains line breaks')];
  };
  const at = `${path}.fieldPath`;
  return [
    ...textErrors(),
    ...(messageExpression !== '' && messageExpression.trim() === ''
      ? [requiredField(`${path}.messageExpression`, `messageExpression ${empty}`)]
      : []),
    ...(reason === undefined || reasons.includes(reason) ? [] : [notSupported(`${path}.reason`, reason, reasons)]),
    ...(fieldPath !== '' && fieldPath.trim() === '' ? [invalidField(at, fieldPath, empty)] : []),
    ...(hasBreaks(fieldPath) ? [invalidField(at, fieldPath, 'must not contain line breaks')] : []),
    ...(fieldPath !== '' && resolveRuleFieldPath(fieldPath, schema) === undefined
      ? [invalidField(at, fieldPath, 'must be a valid path')]
      : []),
  ];
}

/**
 * The position of a subschema within the CRD's schema, and the properties that it inherits from the enclosing schemas.
 */
interface Place {
  readonly path: string;
  readonly isRoot: boolean;
  /**
   * How this schema gets its CEL type. By default, the type is built from the schema itself (`own`). Below a schema
   * that has rules, Kubernetes derives each type from the enclosing type (`derived`). That fails if an enclosing schema
   * has no CEL type (`failed`).
   */
  readonly typing: 'own' | 'derived' | 'failed';
  /** The maximum number of values in one object that this schema can apply to, or undefined if there is no bound. */
  readonly count: number | undefined;
  /**
   * The path of the enclosing list whose items cannot be correlated with those of the old object, if there is one.
   * Rules inside such a list cannot use `oldSelf`.
   */
  readonly lostWithin: string | undefined;
}

/** The path and the estimated maximum cost of every CEL expression in a schema. */
interface Costs {
  readonly all: { readonly path: string; readonly cost: number }[];
}

function costText(what: string, cost: number, max: number): string {
  const factor = cost / max;
  const text = factor > 100 ? 'more than 100' : factor < 1.5 ? factor.toFixed(6) : factor.toFixed(1);
  const advice =
    'try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared';
  return `${what} exceeds budget by factor of ${text}x (${advice})`;
}

/** Converts a rule to the form in which Kubernetes prints it in error messages, with Go's field names. */
function shown({ rule, message = '', messageExpression = '', fieldPath = '', ...more }: v1.ValidationRule) {
  return {
    Rule: rule,
    Message: message,
    MessageExpression: messageExpression,
    Reason: more.reason ?? null,
    FieldPath: fieldPath,
    OptionalOldSelf: more.optionalOldSelf ?? null,
  };
}

function compiledErrors(compiled: CompiledRule, schema: JsonSchema, place: Place & { readonly costs: Costs }) {
  const { rule, judge, message, usesOldSelf } = compiled;
  const { path, isRoot, count, lostWithin, costs } = place;
  const errors: FieldError[] = [];
  const { declared } = compiledRules(schema, isRoot);
  if (!declared) return [invalidField(`${path}.rule`, shown(rule), 'a value of no declared type can not have rules')];
  if (place.typing === 'failed')
    return [invalidField(`${path}.rule`, shown(rule), 'a part of a value of no declared type can not have rules')];
  const observe = (at: string, what: string, cost: number): void => {
    if (cost > expressionCostMax)
      errors.push(forbidden(at, costText(`estimated ${what} cost`, cost, expressionCostMax)));
    costs.all.push({ path: at, cost });
  };
  if (isProgram(judge)) {
    const values = count ?? Math.trunc(maxRequestBytes / (declared.minBytes + 1));
    observe(`${path}.rule`, 'rule', judge.estimate(declared.size).max * values);
  } else errors.push(invalidField(`${path}.rule`, shown(rule), judge.problem));
  if (message && isProgram(judge)) {
    if (isProgram(message)) {
      observe(`${path}.messageExpression`, 'messageExpression', message.estimate(declared.size).max);
    } else errors.push(invalidField(`${path}.messageExpression`, shown(rule), message.problem));
  }
  if (usesOldSelf && lostWithin !== undefined) {
    const detail = `oldSelf cannot be used on the uncorrelatable portion of the schema within ${lostWithin}`;
    errors.push(invalidField(`${path}.rule`, rule.rule, detail));
  }
  if (!usesOldSelf && rule.optionalOldSelf !== undefined) {
    const detail = 'may not be set if oldSelf is not used in rule';
    errors.push(invalidField(`${path}.optionalOldSelf`, rule.optionalOldSelf, detail));
  }
  return errors;
}

/**
 * Returns how many values each subschema can apply to within one value: `maxItems` for a list, `maxProperties` for a
 * map, and 1 otherwise. Returns undefined if there is no bound.
 */
function partsMax(schema: JsonSchema): number | undefined {
  if (schema.type === 'array') return schema.maxItems;
  return schema.type === 'object' && entrySchema(schema) ? schema.maxProperties : 1;
}

function typingWithin({ typing }: Place, { declared, rules }: CompiledRules): Place['typing'] {
  if (typing === 'own' && rules.length === 0) return 'own';
  return declared && typing !== 'failed' ? 'derived' : 'failed';
}

function expressionErrors(schema: JsonSchema, place: Place, costs: Costs): readonly FieldError[] {
  const { path, count, lostWithin } = place;
  const parts = partsMax(schema);
  const isLost = schema.type === 'array' && schema['x-kubernetes-list-type'] !== 'map';
  // This schema's CEL rules are not compiled if any rule in this schema or a nested one is malformed. The CEL type of a
  // schema with a malformed rule can't be trusted, and neither can the types of the schemas that enclose it.
  const compiled = wordingErrorsWithin(schema, path).length > 0 ? undefined : compiledRules(schema, place.isRoot);
  const within: Omit<Place, 'path'> = {
    isRoot: false,
    typing: compiled ? typingWithin(place, compiled) : place.typing,
    count: count === undefined || parts === undefined ? undefined : count * parts,
    lostWithin: lostWithin ?? (isLost ? path : undefined),
  };
  return [
    ...structuralSubschemas(schema).flatMap((inner) =>
      expressionErrors(inner.schema, { ...within, path: path + inner.step }, costs),
    ),
    ...checkEach(compiled?.rules, `${path}.x-kubernetes-validations`, (rule, at) =>
      compiledErrors(rule, schema, { ...place, path: at, costs }),
    ),
  ];
}

function totalErrors({ all }: Costs, path: string): readonly FieldError[] {
  const total = all.reduce((sum, { cost }) => sum + cost, 0);
  if (total <= schemaCostMax) return [];
  const largest = all.filter(({ cost }) => cost >= schemaCostMax / 100).toSorted((a, b) => b.cost - a.cost);
  const share = 'contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema';
  const what = 'x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema';
  return [
    ...largest.slice(0, 4).map((one) => forbidden(one.path, share)),
    forbidden(path, costText(what, total, schemaCostMax)),
  ];
}

function wordingErrorsWithin(schema: JsonSchema, path: string): readonly FieldError[] {
  return [
    ...structuralSubschemas(schema).flatMap((inner) => wordingErrorsWithin(inner.schema, path + inner.step)),
    ...checkEach(schema['x-kubernetes-validations'], `${path}.x-kubernetes-validations`, (rule, at) =>
      wordingErrors(rule, at, schema),
    ),
  ];
}

export function hasRules(schema: JsonSchema): boolean {
  return [...everySchema(schema)].some(({ 'x-kubernetes-validations': rules = [] }) => rules.length > 0);
}

/**
 * Validates all CEL rules in a CRD's schema.
 * @param isSound whether the schema has no other errors. Only then can CEL types be derived from it, so only then are
 *   the rules compiled.
 */
export function ruleErrors(
  schema: JsonSchema,
  path: string,
  { isSound }: { readonly isSound: boolean },
): readonly FieldError[] {
  if (!hasRules(schema)) return [];
  const errors = wordingErrorsWithin(schema, path);
  if (!isSound) return errors;
  const costs: Costs = { all: [] };
  const found = expressionErrors(schema, { path, isRoot: true, typing: 'own', count: 1, lostWithin: undefined }, costs);
  return [...errors, ...found, ...totalErrors(costs, path)];
}
