/**
 * Validates a value against its OpenAPI schema, with the same messages in the same order as Kubernetes (kube-openapi
 * `validation`). If a value matches none of the alternatives in `anyOf` or `oneOf`, only the errors of one alternative
 * are reported. As in Kubernetes, that is the alternative in which the most checks passed.
 */
import { isRecord, isJsonNumber, stringifyExactJson } from '@flotilla/base';
import { matchSteps, matchesPattern } from '@flotilla/cel';
import {
  type FieldError,
  invalidField,
  requiredField,
  notSupported,
  tooLong,
  tooMany,
  wrongType,
} from '../../field-error.ts';
import { inOrder } from '../../object-rules.ts';
import { childPath, wholeValue } from '../json.ts';
import { type JsonSchema, allowedTypes } from '../schema/json-schema.ts';
import { type EarlierValue, earlierField, earlierItem, isUnchanged } from './earlier-value.ts';
import { applicableFormat, hasFormat } from './formats.ts';
import { numberErrors } from './number-rules.ts';

/**
 * The result of a validation: the errors, and the number of checks that were performed. Field paths in the errors are
 * relative to the root value, whose path is the empty string.
 */
interface Outcome {
  readonly errors: readonly FieldError[];
  readonly checks: number;
}

interface Place {
  readonly path: string;
  /**
   * The corresponding value in the old object. It is undefined if the value is new or cannot be correlated with an old
   * value.
   */
  readonly earlier: EarlierValue | undefined;
  /** The remaining budget of regular expression matching steps, which is shared by the whole validation. */
  readonly budget: { stepsLeft: number };
}

/**
 * The maximum number of regular expression matching steps in one validation, which is the same as for one call of
 * `matches` in CEL. Matching takes linear time, but a long string and a large pattern could still take minutes.
 */
const patternStepsMax = 50_000_000;

/**
 * Validation of a list or map stops after this many errors. A response reports fewer errors anyway, and a single
 * message can be as long as the schema that it quotes.
 */
const problemsMax = 200;

/**
 * Thrown to abort the whole validation when the pattern matching budget is exhausted. An ordinary validation error
 * would not do, because inside `not` or `oneOf` it could make an invalid value pass.
 */
class OutOfSteps extends Error {
  readonly path: string;

  constructor(path: string) {
    super('matching the patterns of the schema would cost too much; shorten the texts or simplify the patterns');
    this.path = path;
  }
}

const fine: Outcome = { errors: [], checks: 0 };
const checked: Outcome = { errors: [], checks: 1 };

function failed(...errors: readonly FieldError[]): Outcome {
  return { errors, checks: 0 };
}

/**
 * Validates a value against a schema, and returns the errors.
 * @param path the field path of the value, or the empty string for a whole object
 * @param before the value that the write replaces. Errors in unchanged parts are ignored.
 */
export function valueErrors(
  value: unknown,
  schema: JsonSchema,
  { path = '', before }: { readonly path?: string; readonly before?: unknown } = {},
): readonly FieldError[] {
  const earlier = before === undefined ? undefined : { before, now: value, schema };
  return wholeErrors(schema, value, earlier).map((error) => ({
    ...error,
    // If the root value is a map, the paths of its entries begin with a dot, which is removed here.
    field: error.field === '' ? path || wholeValue : childPath(path, error.field.replace(/^\./u, '')),
  }));
}

function wholeErrors(schema: JsonSchema, value: unknown, earlier: EarlierValue | undefined): readonly FieldError[] {
  try {
    return checkPart(schema, value, { path: '', earlier, budget: { stepsLeft: patternStepsMax } }).errors;
  } catch (error) {
    if (!(error instanceof OutOfSteps)) throw error;
    return [invalidField(error.path, 'string', error.message)];
  }
}

/** Validates one field or list item. Errors are ignored if the write leaves that part unchanged (ratcheting). */
function checkPart(schema: JsonSchema, value: unknown, place: Place): Outcome {
  const { earlier } = place;
  try {
    const outcome = check(schema, value, place);
    const isForgiven = outcome.errors.length > 0 && earlier !== undefined && isUnchanged(earlier);
    return isForgiven ? { ...outcome, errors: [] } : outcome;
  } catch (error) {
    if (error instanceof OutOfSteps && earlier !== undefined && isUnchanged(earlier)) return fine;
    throw error;
  }
}

function check(schema: JsonSchema, value: unknown, place: Place): Outcome {
  if (value === null) return sumOf([checkType(schema, value, place), checkEnum(schema, value, place)]);
  const isText = typeof value === 'string';
  const outcomes: Outcome[] = [
    ...(allowedTypes(schema).length > 0 || applicableFormat(schema) !== undefined
      ? [checkType(schema, value, place)]
      : []),
    checkCombinations(schema, value, place),
    ...(isText ? [checkText(schema, value, place)] : []),
    ...(isText && applicableFormat(schema) !== undefined ? [checkFormat(schema, value, place)] : []),
    ...(isJsonNumber(value) ? [checkNumber(schema, value, place)] : []),
    ...(Array.isArray(value) ? [checkList(schema, value, place)] : []),
    checkEnum(schema, value, place),
    ...(isRecord(value) ? [checkObject(schema, value, place)] : []),
  ];
  const { errors, checks } = sumOf(outcomes);
  return { errors, checks: checks + outcomes.length + 1 };
}

/** Combines the results of several checks. An error that more than one check found is reported only once. */
function sumOf(outcomes: readonly Outcome[]): Outcome {
  const errors: FieldError[] = [];
  const told = new Set<string>();
  for (const error of outcomes.flatMap((outcome) => outcome.errors)) {
    const text = `${error.field}\0${error.message}`;
    if (!told.has(text)) errors.push(error);
    told.add(text);
  }
  return { errors, checks: outcomes.reduce((sum, { checks }) => sum + checks, 0) };
}

/** Validates each part of a list or map, and stops once `problemsMax` errors have been found. */
function checkEach<T>(parts: readonly T[], outcomeOf: (part: T, index: number) => Outcome): Outcome[] {
  const outcomes: Outcome[] = [];
  let problems = 0;
  for (const [index, part] of parts.entries()) {
    const outcome = outcomeOf(part, index);
    outcomes.push(outcome);
    problems += outcome.errors.length;
    if (problems >= problemsMax) break;
  }
  return outcomes;
}

function typeName(value: unknown): string {
  if (value === null) return 'null';
  if (Array.isArray(value)) return 'array';
  if (isJsonNumber(value)) return Number.isInteger(Number(value)) ? 'integer' : 'number';
  return typeof value;
}

function checkType(schema: JsonSchema, value: unknown, { path }: Place): Outcome {
  const types = allowedTypes(schema);
  const actual = typeName(value);
  const refuse = (wanted: string, given: string): Outcome =>
    failed(wrongType(path, given, `${path} in body must be of type ${wanted}: ${JSON.stringify(given)}`));
  if (value === null) return types.length === 0 || schema.nullable === true ? checked : refuse(types.join(','), actual);
  const format = applicableFormat(schema);
  const fits = types.includes(actual) || (actual === 'integer' && types.includes('number'));
  const isTextual = typeof value === 'string' || Array.isArray(value);
  if (format !== undefined && !isTextual && !fits) {
    return refuse(format, actual === 'integer' ? 'int64' : actual === 'number' ? 'float64' : '');
  }
  // If the schema has a format, a string is validated by the format check instead of the type check. With a format, a
  // list also skips the type check.
  if (format !== undefined && isTextual && !types.includes('number') && !types.includes('integer')) return checked;
  return fits ? checked : refuse(types.join(','), actual);
}

const enumTexts = new WeakMap<readonly unknown[], ReadonlySet<string>>();
const canonicalJson = (value: unknown): string => stringifyExactJson(inOrder(value));

/**
 * Returns true if the value is one of the `enum` values. Kubernetes converts a number to the enum value's Go type
 * before comparing, so 2.5 is truncated and matches the integer enum value 2.
 */
function isAllowed(value: unknown, values: readonly unknown[]): boolean {
  const allowed = enumTexts.get(values) ?? new Set(values.map(canonicalJson));
  enumTexts.set(values, allowed);
  return (
    allowed.has(canonicalJson(value)) || (typeof value === 'number' && allowed.has(canonicalJson(Math.trunc(value))))
  );
}

function checkEnum({ enum: values }: JsonSchema, value: unknown, { path }: Place): Outcome {
  if (!values || (value !== null && isAllowed(value, values))) return fine;
  const texts = values.map((one) => (typeof one === 'string' ? one : stringifyExactJson(one ?? null)));
  return failed(notSupported(path, value, texts));
}

function checkText({ maxLength, minLength, pattern }: JsonSchema, text: string, { path, budget }: Place): Outcome {
  const length = maxLength === undefined && minLength === undefined ? 0 : Array.from(text).length;
  if (maxLength !== undefined && length > maxLength) return failed(tooLong(path, maxLength));
  if (minLength !== undefined && length < minLength) {
    return failed(invalidField(path, text, `${path} in body should be at least ${minLength} chars long`));
  }
  if (pattern === undefined) return fine;
  const steps = matchSteps(pattern, text);
  if (steps > budget.stepsLeft) throw new OutOfSteps(path);
  budget.stepsLeft -= steps;
  if (matchesPattern(pattern, text)) return fine;
  return failed(invalidField(path, text, `${path} in body should match '${pattern}'`));
}

function checkFormat(schema: JsonSchema, text: string, { path }: Place): Outcome {
  const format = applicableFormat(schema) ?? '';
  if (hasFormat(text, format)) return fine;
  return failed(wrongType(path, text, `${path} in body must be of type ${format}: ${JSON.stringify(text)}`));
}

function checkNumber(schema: JsonSchema, value: number | bigint, { path }: Place): Outcome {
  const { whole, own } = numberErrors(value, schema, path);
  return { errors: [...whole, ...own], checks: 1 };
}

function checkList(schema: JsonSchema, list: readonly unknown[], { path, earlier, budget }: Place): Outcome {
  const { items, minItems, maxItems } = schema;
  const size = list.length;
  const outcomes = !items
    ? []
    : checkEach(list, (item, index) =>
        checkPart(items, item, { path: `${path}[${index}]`, earlier: earlier && earlierItem(earlier, index), budget }),
      );
  if (minItems !== undefined && size < minItems) {
    outcomes.push(failed(invalidField(path, size, `${path} in body should have at least ${minItems} items`)));
  }
  if (maxItems !== undefined && size > maxItems) outcomes.push(failed(tooMany(path, size, maxItems)));
  return sumOf([...outcomes, checked]);
}

function checkObject(
  schema: JsonSchema,
  object: Readonly<Record<string, unknown>>,
  { path, earlier, budget }: Place,
): Outcome {
  const { properties = {}, additionalProperties, required = [], minProperties, maxProperties } = schema;
  const keys = Object.keys(object);
  const outcomes: Outcome[] = [];
  const size = keys.length;
  const atField = (key: string, at: string): Place => {
    // The root `apiVersion` and `kind` are never ratcheted. The old and the new object both have the request's type, so
    // these fields would always look unchanged.
    const isType = path === '' && (key === 'apiVersion' || key === 'kind');
    return { path: at, earlier: isType || !earlier ? undefined : earlierField(earlier, key), budget };
  };
  if (minProperties !== undefined && size < minProperties) {
    outcomes.push(failed(invalidField(path, size, `${path} in body should have at least ${minProperties} properties`)));
  }
  if (maxProperties !== undefined && size > maxProperties) outcomes.push(failed(tooMany(path, size, maxProperties)));
  const entries = checkEach(keys, (key) => {
    if (Object.hasOwn(properties, key)) return fine;
    if (additionalProperties === false)
      return failed(invalidField(path, key, `${path}.${key} in body is a forbidden property`));
    if (typeof additionalProperties !== 'object') return fine;
    return checkPart(additionalProperties, object[key], atField(key, `${path}.${key}`));
  });
  for (const outcome of entries) outcomes.push(outcome);
  for (const key of inSchemaOrder(keys, schema)) {
    outcomes.push(checkPart(properties[key] ?? {}, object[key], atField(key, childPath(path, key))));
  }
  for (const key of required) {
    if (!Object.hasOwn(object, key)) outcomes.push(failed(requiredField(childPath(path, key))));
  }
  return sumOf(outcomes);
}

const propertyRanks = new WeakMap<JsonSchema, ReadonlyMap<string, number>>();

/**
 * Returns the keys that the schema declares, in the schema's order. It sorts the keys instead of scanning the schema,
 * because each item of a long list may set only a few of very many declared properties.
 */
function inSchemaOrder(keys: readonly string[], schema: JsonSchema): readonly string[] {
  const ranks =
    propertyRanks.get(schema) ?? new Map(Object.keys(schema.properties ?? {}).map((key, rank) => [key, rank]));
  propertyRanks.set(schema, ranks);
  return keys.filter((key) => ranks.has(key)).sort((a, b) => (ranks.get(a) ?? 0) - (ranks.get(b) ?? 0));
}

function checkCombinations(schema: JsonSchema, value: unknown, place: Place): Outcome {
  const { anyOf, oneOf, allOf, not } = schema;
  const outcomes = [
    ...(anyOf ? checkAny(anyOf, value, place) : []),
    ...(oneOf ? checkOne(oneOf, value, place) : []),
    ...(allOf ? checkAll(allOf, value, place) : []),
  ];
  if (not && check(not, value, place).errors.length === 0) {
    outcomes.push(refused(place, 'must not validate the schema (not)'));
  }
  return outcomes.length === 0 ? checked : sumOf([...outcomes, checked]);
}

/** Returns a failure whose field path appears only in the message text, and not in the error's `field`. */
function refused({ path }: Place, detail: string): Outcome {
  return failed(invalidField('', '', `${JSON.stringify(path)} ${detail}`));
}

function best(outcomes: readonly Outcome[]): readonly Outcome[] {
  const [first, ...others] = outcomes;
  return first ? [others.reduce((most, one) => (one.checks > most.checks ? one : most), first)] : [];
}

function checkAny(schemas: readonly JsonSchema[], value: unknown, place: Place): readonly Outcome[] {
  const failures: Outcome[] = [];
  for (const schema of schemas) {
    const outcome = check(schema, value, place);
    if (outcome.errors.length === 0) return [outcome];
    failures.push(outcome);
  }
  return [refused(place, 'must validate at least one schema (anyOf)'), ...best(failures)];
}

function checkOne(schemas: readonly JsonSchema[], value: unknown, place: Place): readonly Outcome[] {
  const outcomes = schemas.map((schema) => check(schema, value, place));
  const fitting = outcomes.filter(({ errors }) => errors.length === 0);
  if (fitting.length === 1) return fitting;
  const what = 'must validate one and only one schema (oneOf).';
  if (fitting.length > 1) return [refused(place, `${what} Found ${fitting.length} valid alternatives`)];
  return [refused(place, `${what} Found none valid`), ...best(outcomes)];
}

function checkAll(schemas: readonly JsonSchema[], value: unknown, place: Place): readonly Outcome[] {
  const outcomes = schemas.map((schema) => check(schema, value, place));
  const fitting = outcomes.filter(({ errors }) => errors.length === 0).length;
  if (fitting === schemas.length) return outcomes;
  const none = fitting === 0 ? '. None validated' : '';
  return [...outcomes, refused(place, `must validate all the schemas (allOf)${none}`)];
}
