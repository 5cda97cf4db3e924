/**
 * Schema combinators that validate a parsed JSON or YAML document and convert it to a typed value. A schema never
 * throws. It reports each problem with its path and continues, so one run finds all problems. Unknown fields are
 * reported too, so that a misspelled field is not silently ignored.
 */
import { isRecord } from '../is-record.ts';

/** The location of a value in a document, as a list of keys and array indexes. */
export type Path = readonly (string | number)[];

export interface Problem {
  readonly path: Path;
  /** Describes the problem and what a valid value looks like. */
  readonly message: string;
}

export type Report = (path: Path, message: string) => void;

/**
 * Validates and converts a value, calling `report` for each problem. The result is meaningful only if no problem was
 * reported.
 */
export type Schema<T> = (value: unknown, path: Path, report: Report) => T;

/** Formats a path for a message, for example `store.members[1].clientPort`. */
export function pathText(path: Path): string {
  return path.reduce<string>((text, part) => {
    if (typeof part === 'number') return `${text}[${part}]`;
    return text === '' ? part : `${text}.${part}`;
  }, '');
}

function shown(value: unknown): string {
  return value === undefined ? 'nothing' : JSON.stringify(value);
}

export function integer(bounds: { min: number; max: number }): Schema<number> {
  return (value, path, report) => {
    if (typeof value === 'number' && Number.isSafeInteger(value) && value >= bounds.min && value <= bounds.max)
      return value;
    report(path, `must be a whole number from ${bounds.min} to ${bounds.max}, not ${shown(value)}`);
    return bounds.min;
  };
}

export const boolean: Schema<boolean> = (value, path, report) => {
  if (typeof value !== 'boolean') report(path, `must be true or false, not ${shown(value)}`);
  return value === true;
};

/**
 * Returns a schema for a string that matches `pattern`.
 * @param meaning a description of a valid value, which follows "must be" in the error message
 */
export function text(pattern: RegExp, meaning: string): Schema<string> {
  return (value, path, report) => {
    if (typeof value === 'string' && pattern.test(value)) return value;
    report(path, `must be ${meaning}, not ${shown(value)}`);
    return '';
  };
}

export function oneOf<const T extends string>(choices: readonly [T, ...T[]]): Schema<T> {
  return (value, path, report) => {
    const choice = choices.find((candidate) => candidate === value);
    if (choice === undefined) report(path, `must be one of ${choices.join(', ')}, not ${shown(value)}`);
    return choice ?? choices[0];
  };
}

/** Returns a schema that yields `fallback` if the field is missing or null. */
export function optional<T>(schema: Schema<T>, fallback: T): Schema<T> {
  return (value, path, report) => (value === undefined || value === null ? fallback : schema(value, path, report));
}

export function list<T>(item: Schema<T>, bounds: { min: number; max: number }): Schema<readonly T[]> {
  return (value, path, report) => {
    if (!Array.isArray(value) || value.length < bounds.min || value.length > bounds.max) {
      report(path, `must be a list of ${bounds.min} to ${bounds.max} entries`);
      return [];
    }
    return value.map((entry: unknown, i) => item(entry, [...path, i], report));
  };
}

/** Returns a schema for a mapping with the given fields. Any other field is reported as unknown. */
export function record<T extends object>(fields: { readonly [K in keyof T]: Schema<T[K]> }): Schema<T> {
  return (value, path, report) => {
    const given = asMapping(value);
    if (!given) report(path, `must be a mapping with ${Object.keys(fields).join(', ')}`);
    for (const key of Object.keys(given ?? {})) {
      if (!(key in fields)) report([...path, key], `is not known here; known are ${Object.keys(fields).join(', ')}`);
    }
    const read: Partial<T> = {};
    for (const key in fields) {
      // If the value is not a mapping, that was already reported, so suppress the errors for its individual fields.
      read[key] = fields[key](given?.[key], [...path, key], given ? report : () => undefined);
    }
    return read as T;
  };
}

export const anyText: Schema<string> = text(/^/, 'a string');

export const anyNumber: Schema<number> = (value, path, report) => {
  if (typeof value === 'number') return value;
  report(path, `must be a number, not ${shown(value)}`);
  return 0;
};

/** Returns a schema for a list of any length. */
export function anyList<T>(item: Schema<T>): Schema<readonly T[]> {
  return (value, path, report) => {
    if (Array.isArray(value)) return value.map((entry: unknown, i) => item(entry, [...path, i], report));
    report(path, `must be a list, not ${shown(value)}`);
    return [];
  };
}

/**
 * Returns a schema for a mapping with arbitrary keys, whose values all match `item`.
 * @param problem returns the error message for a value that is not a mapping
 */
export function dictionary<T>(
  item: Schema<T>,
  problem: (value: unknown) => string = () => 'must be a mapping',
): Schema<Readonly<Record<string, T>>> {
  return (value, path, report) => {
    const given = asMapping(value);
    if (!given) report(path, problem(value));
    return Object.fromEntries(
      Object.entries(given ?? {}).map(([key, one]) => [key, item(one, [...path, key], report)]),
    );
  };
}

/**
 * Returns a lenient version of `record`, for files that are written by a program. Unknown fields are dropped instead of
 * reported, because a newer version may have added them. Fields whose value is undefined are omitted from the result.
 */
export function openRecord<T extends object>(fields: { readonly [K in keyof T]-?: Schema<T[K]> }): Schema<T> {
  const exact = record<Record<string, unknown>>(fields);
  return (value, path, report) => {
    const given = asMapping(value);
    const known = given && Object.fromEntries(Object.keys(fields).map((key) => [key, given[key]]));
    return Object.fromEntries(Object.entries(exact(known, path, report)).filter(([, one]) => one !== undefined)) as T;
  };
}

/** Validates a whole document against a schema. The returned `value` is meaningful only if `problems` is empty. */
export function checkDocument<T>(
  schema: Schema<T>,
  document: unknown,
): { readonly value: T; readonly problems: readonly Problem[] } {
  const problems: Problem[] = [];
  return { value: schema(document, [], (path, message) => problems.push({ path, message })), problems };
}

function asMapping(value: unknown): Readonly<Record<string, unknown>> | undefined {
  return isRecord(value) ? value : undefined;
}
