/**
 * Defines the schema building blocks that validate the values of a cluster config. An error message refers to an
 * invalid mapping or list by its type instead of printing it.
 */
import { isRecord } from '@flotilla/base';
import { type Problem, type Schema, checkDocument, list, record } from '@flotilla/base/schema';

export function mustBe(expected: string, value: unknown): string {
  if (value === undefined) return 'is missing';
  return `must be ${expected}, not ${describeValue(value)}`;
}

function describeValue(value: unknown): string {
  if (Array.isArray(value)) return 'Array';
  if (isRecord(value)) return 'Object';
  return typeof value === 'string' ? JSON.stringify(value) : String(value);
}

/**
 * Creates the schema of a scalar value.
 * @param standIn the placeholder returned for an invalid value, so that validation of the other fields can continue
 */
function scalar<T>(expected: string, standIn: T, accepts: (value: unknown) => boolean): Schema<T> {
  return (value, path, report) => {
    if (accepts(value)) return value as T;
    report(path, mustBe(expected, value));
    return standIn;
  };
}

const isIntegerIn = (value: unknown, min: number, max: number): value is number =>
  typeof value === 'number' && Number.isInteger(value) && value >= min && value <= max;

export function integer(min: number, max: number): Schema<number> {
  return scalar(`a whole number from ${min} to ${max}`, min, (value) => isIntegerIn(value, min, max));
}

export function text(pattern: RegExp, expected: string): Schema<string> {
  return scalar(expected, '', (value) => typeof value === 'string' && pattern.test(value));
}

export function oneOf<const T extends string>(choices: readonly [T, ...T[]]): Schema<T> {
  return scalar(`one of ${choices.join(', ')}`, choices[0], (value) => choices.some((choice) => choice === value));
}

export const boolean = scalar('true or false', false, (value) => typeof value === 'boolean');

/**
 * Returns a schema that parses `fallback` when the field is omitted. Because the fallback is parsed too, the defaults
 * of nested fields apply.
 */
export function withDefault<T>(schema: Schema<T>, fallback: unknown): Schema<T> {
  return (value, path, report) => schema(value ?? fallback, path, report);
}

/**
 * Returns a schema that appends `advice` to error messages about the value itself, but not to messages about its nested
 * fields or items.
 */
function withAdvice<T>(schema: Schema<T>, advice: string): Schema<T> {
  return (value, path, report) =>
    schema(value, path, (at, message) => report(at, at.length === path.length ? message + advice : message));
}

/**
 * Creates the schema of a mapping. Unknown fields are rejected so that a typo is not silently ignored. They are
 * reported after the problems of the known fields.
 */
export function mapping<T extends object>(fields: { readonly [K in keyof T]: Schema<T[K]> }, advice = ''): Schema<T> {
  const schema = withAdvice(record(fields), advice);
  const rank = ({ path: [key] }: Problem): number => (key === undefined || Object.hasOwn(fields, key) ? 0 : 1);
  return (given, path, report) => {
    const { value, problems } = checkDocument(schema, given);
    for (const problem of problems.toSorted((a, b) => rank(a) - rank(b)))
      report([...path, ...problem.path], problem.message);
    return value;
  };
}

/**
 * Creates a schema that accepts either a list of components or a number of components. A component without a name is
 * named after its position, such as `node-2`. Default: one component.
 */
export function namedComponents<T>(
  prefix: string,
  item: Schema<T>,
  bounds: { min: number; max: number },
): Schema<readonly T[]> {
  const entries = withAdvice(list(item, bounds), ', or their number');
  const named = (entry: unknown, i: number): unknown =>
    isRecord(entry) ? { name: `${prefix}-${i + 1}`, ...entry } : entry;
  return (value, path, report) => {
    const given = value ?? 1;
    const expanded = isIntegerIn(given, bounds.min, bounds.max) ? Array.from({ length: given }, () => ({})) : given;
    return entries(Array.isArray(expanded) ? expanded.map(named) : expanded, path, report);
  };
}
