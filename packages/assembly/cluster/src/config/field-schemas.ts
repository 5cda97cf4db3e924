/** The schemas of a cluster config's values. Their messages name a mapping or a list by its type, and do not print it. */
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

/** @param standIn is returned for a wrong value, so that the other fields are still checked */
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

/** Reads `fallback` in place of a field that is left out, so the defaults of a mapping's own fields apply. */
export function withDefault<T>(schema: Schema<T>, fallback: unknown): Schema<T> {
  return (value, path, report) => schema(value ?? fallback, path, report);
}

/** Appends advice to the problems of the value itself, and not to those of its parts. */
function withAdvice<T>(schema: Schema<T>, advice: string): Schema<T> {
  return (value, path, report) =>
    schema(value, path, (at, message) => report(at, at.length === path.length ? message + advice : message));
}

/** Rejects unknown fields, so that a typo is not ignored. They are reported after the problems of the known ones. */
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

/** A list of named components, or just their number. One without a name is named for its position, such as `node-2`. Default: one. */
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
