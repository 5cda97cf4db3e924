/**
 * The Valibot schemas that config and state files are made of, with Flotilla's error messages. See
 * docs/internals/dependencies.md.
 */
import * as v from 'valibot';
import { isRecord } from '../is-record.ts';
import { stringifyExactJson } from '../exact-json.ts';

/** The location of a value in a document, as a list of keys and array indexes. */
export type Path = readonly (string | number)[];

export interface Problem {
  readonly path: Path;
  /** Describes the problem and what a valid value looks like. */
  readonly message: string;
}

export type Report = (path: Path, message: string) => void;

export type Schema<T> = v.GenericSchema<unknown, T>;
export type Parsed<S extends Schema<unknown>> = v.InferOutput<S>;
export type Fields<T = Record<string, unknown>> = { readonly [K in keyof T]: Schema<T[K]> };

/** Formats a path for a message, for example `store.members[1].clientPort`. */
export function pathText(path: Path): string {
  return path.reduce<string>((text, part) => {
    if (typeof part === 'number') return `${text}[${part}]`;
    return text === '' ? part : `${text}.${part}`;
  }, '');
}

/** Validates and converts a document, and finds all its problems. `value` is usable only if there are none. */
export function checkDocument<T>(
  schema: Schema<T>,
  document: unknown,
): { readonly value: T; readonly problems: readonly Problem[] } {
  const { output, issues = [] } = v.safeParse(schema, document);
  const problems = issues.map(({ path = [], message }) => ({ path: path.map(({ key }) => key) as Path, message }));
  // A value can fail several checks that share one message.
  return { value: output as T, problems: [...new Map(problems.map((one) => [stringifyExactJson(one), one])).values()] };
}

function mustBe(expected: string): (issue: v.BaseIssue<unknown>) => string {
  return ({ input, received }) =>
    input === undefined
      ? `is missing: it must be ${expected}`
      : `must be ${expected}, not ${typeof input === 'string' ? JSON.stringify(input) : received}`;
}

export const anything: Schema<unknown> = v.unknown();
export const anyNumber: Schema<number> = v.number(mustBe('a number'));
export const boolean: Schema<boolean> = v.boolean(mustBe('true or false'));
/** Its error message omits the value, which may be a password. */
export const anyText: Schema<string> = v.string('must be a string');

export function integer(min: number, max: number): Schema<number> {
  const message = mustBe(`a whole number from ${min} to ${max}`);
  return v.pipe(v.number(message), v.integer(message), v.minValue(min, message), v.maxValue(max, message));
}

/** @param expected a description of a valid value, which follows "must be" in the error message */
export function text(rule: RegExp | ((text: string) => boolean), expected: string): Schema<string> {
  const message = mustBe(expected);
  return v.pipe(v.string(message), rule instanceof RegExp ? v.regex(rule, message) : v.check(rule, message));
}

export function oneOf<const T extends string>(choices: readonly T[]): Schema<T> {
  return v.picklist(choices, mustBe(`one of ${choices.join(', ')}`));
}

/** Yields `fallback`, without parsing it, for a value that is missing or null. */
export function optional<T>(schema: Schema<T>): Schema<T | undefined>;
export function optional<T>(schema: Schema<T>, fallback: T): Schema<T>;
export function optional<T>(schema: Schema<T>, fallback?: T): Schema<T | undefined> {
  // Valibot skips an omitted field altogether unless it has a default.
  return converted(v.nullish(schema, fallback === undefined ? undefined : null), (value) => value ?? fallback);
}

/** Parses `fallback` in place of a value that is missing or null, so the defaults of nested fields apply. */
export function withDefault<T>(schema: Schema<T>, fallback: NonNullable<unknown>): Schema<T> {
  return v.nullish(schema, fallback);
}

/** Converts a value that `schema` has accepted. `convert` may report problems, with paths relative to the value. */
export function converted<T, U>(schema: Schema<T>, convert: (value: T, report: Report) => U): Schema<U> {
  const action = v.rawTransform<T, U>(({ dataset, addIssue }) =>
    convert(dataset.value, (path, message) =>
      addIssue({ message, path: path.map((key) => ({ key })) as [v.IssuePathItem] }),
    ),
  );
  return v.pipe(schema, action);
}

/** Reports the message that `findProblem` returns for a value that `schema` has accepted. */
export function refined<T>(schema: Schema<T>, findProblem: (value: T) => string | false | undefined): Schema<T> {
  return converted(schema, (value, report) => {
    const problem = findProblem(value);
    if (problem) report([], problem);
    return value;
  });
}

/**
 * Chooses a schema by the value, because a union would report only that no alternative fits.
 * @param forms the alternatives as editors see them in the JSON Schema
 */
export function byValue<T>(forms: readonly Schema<unknown>[], choose: (value: unknown) => Schema<T>): Schema<T> {
  return Object.assign(v.lazy(choose), { forms });
}

/** Rewrites a value, such as a shorthand, before `schema` parses it. `forms` is as for `byValue`. */
export function expanded<T>(
  forms: readonly Schema<unknown>[],
  expand: (value: unknown) => unknown,
  schema: Schema<T>,
): Schema<T> {
  return byValue(forms, () => v.pipe(anything, v.transform(expand), schema));
}

export function anyList<T>(item: Schema<T>): Schema<readonly T[]> {
  return v.array(item, mustBe('a list'));
}

export function list<T>(
  item: Schema<T>,
  { min, max }: { min: number; max: number },
  advice = '',
): Schema<readonly T[]> {
  const message = `must be a list of ${min} to ${max} entries${advice}`;
  return v.pipe(v.array(item, message), v.minLength(min, message), v.maxLength(max, message));
}

/** A mapping with the given fields. Unlike `v.strictObject`, it rejects a list, and reports every unknown field. */
export function mapping<F extends Fields>(fields: F, advice = '') {
  return byValue([v.strictObject(fields)], (value) => {
    const known = Object.keys(fields).join(', ');
    if (!isRecord(value)) return v.never(`must be a mapping with ${known}${advice}`);
    const unknown = v.never(`is not known here; known are ${known}`);
    const keys = Object.keys({ ...fields, ...value });
    const entries = keys.map(
      (key) => [key, Object.hasOwn(fields, key) ? (fields[key] as Schema<unknown>) : unknown] as const,
    );
    // An omitted field is passed as undefined, so that its own schema says what is expected.
    const complete = () => Object.fromEntries(keys.map((key) => [key, value[key]]));
    return v.pipe(anything, v.transform(complete), v.object(Object.fromEntries(entries)));
  }) as Schema<{ [K in keyof F]: Parsed<F[K]> }>;
}

/** A mapping with arbitrary keys. It is parsed as a Map, because `v.record` drops keys such as `prototype`. */
export function dictionary<T>(
  item: Schema<T>,
  expected = 'a mapping',
  key = anyText,
): Schema<Readonly<Record<string, T>>> {
  const entries = converted(v.map(key, item, mustBe(expected)), (map) => Object.fromEntries(map));
  const form = v.record(key as v.GenericSchema<string>, item);
  return expanded([form], (value) => (isRecord(value) ? new Map(Object.entries(value)) : value), entries);
}

/** A mapping that a program has written. Unknown fields are dropped, because a newer version may have added them. */
export function openRecord<T extends object>(fields: { readonly [K in keyof T]-?: Schema<T[K]> }): Schema<T> {
  return v.object(fields, ({ path }) => (path ? 'is missing' : 'must be a mapping')) as Schema<unknown> as Schema<T>;
}

/** A mapping in which each of `keys` is optional. The result has only the keys that were given. */
export function someOf(keys: readonly string[], item: Schema<string>): Schema<Readonly<Record<string, string>>> {
  return converted(mapping(Object.fromEntries(keys.map((key) => [key, optional(item)]))), (given) =>
    Object.fromEntries(Object.entries(given).filter((entry): entry is [string, string] => entry[1] !== undefined)),
  );
}
