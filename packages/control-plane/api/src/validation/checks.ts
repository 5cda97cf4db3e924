/** Validation checks that many kinds share. Each check returns the errors of one field. */
import type { IntOrString } from '../object.ts';
import { type FieldError, collectErrors, invalidField, requiredField, notSupported } from '../field-error.ts';
import { parsePercent } from '../units/int-or-percent.ts';
import { invalidAll } from './metadata.ts';
import { dnsSubdomainProblems, portNameProblems, portNumberProblems } from './names.ts';

const negative = 'must be greater than or equal to 0';

export function nonNegative(field: string, value: number | undefined): readonly FieldError[] {
  return value !== undefined && value < 0 ? [invalidField(field, value, negative)] : [];
}

export function checkPositive(field: string, value: number | undefined): readonly FieldError[] {
  return value !== undefined && value <= 0 ? [invalidField(field, value, 'must be greater than zero')] : [];
}

/** Checks that a number, if set, is between `min` and `max`, inclusive. */
export function checkRange(
  field: string,
  value: number | undefined,
  { min, max }: { readonly min: number; readonly max: number },
): readonly FieldError[] {
  return value !== undefined && (value < min || value > max)
    ? [invalidField(field, value, `must be between ${min} and ${max}, inclusive`)]
    : [];
}

/** Checks that a value is set and is one of `supported`. The error lists the supported values in the given order. */
export function requireOneOf(
  field: string,
  value: string | undefined,
  supported: readonly string[],
): readonly FieldError[] {
  if (value === undefined || value === '') return [requiredField(field)];
  return supported.includes(value) ? [] : [notSupported(field, value, supported)];
}

/** Checks that a value, if set, is one of `supported`. An empty string gives a Required error. */
export function allowOneOf(
  field: string,
  value: string | undefined,
  supported: readonly string[],
): readonly FieldError[] {
  return value === undefined ? [] : requireOneOf(field, value, supported);
}

/**
 * Checks that a value, if set, is one of `supported`. Unlike `allowOneOf`, an empty string gives an Unsupported value
 * error.
 */
export function knownValue(
  field: string,
  value: string | undefined,
  supported: readonly string[],
): readonly FieldError[] {
  return value === undefined || supported.includes(value) ? [] : [notSupported(field, value, supported)];
}

/** Checks that a string is non-empty and passes `format`, which is usually a check from names.ts. */
export function requireFormat(
  field: string,
  value: string | undefined,
  format: (value: string) => readonly string[],
): readonly FieldError[] {
  return value === undefined || value === '' ? [requiredField(field)] : invalidAll(field, value, format(value));
}

/** Checks a string against `format`, unless the string is absent or empty. */
export function optionalFormatted(
  field: string,
  value: string | undefined,
  format: (value: string) => readonly string[],
): readonly FieldError[] {
  return value === undefined || value === '' ? [] : invalidAll(field, value, format(value));
}

/**
 * Checks a string against `format`, unless the string is absent. An empty string is checked too, as for a field that is
 * a pointer in Go.
 */
export function givenFormatted(
  field: string,
  value: string | undefined,
  format: (value: string) => readonly string[],
): readonly FieldError[] {
  return value === undefined ? [] : invalidAll(field, value, format(value));
}

export function notEmpty(field: string, value: string | undefined, detail = ''): readonly FieldError[] {
  return value === undefined || value === '' ? [requiredField(field, detail)] : [];
}

/** Validates a port given as a number or as a name. */
export function portReference(field: string, port: IntOrString): readonly FieldError[] {
  return invalidAll(field, port, typeof port === 'number' ? portNumberProblems(port) : portNameProblems(port));
}

const percentText =
  "a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')";

/** Checks that a value is a non-negative number or a percentage. */
export function countOrPercent(field: string, value: IntOrString): readonly FieldError[] {
  if (typeof value === 'number') return nonNegative(field, value);
  return parsePercent(value) === undefined ? [invalidField(field, value, percentText)] : [];
}

export function atMostAll(field: string, value: IntOrString): readonly FieldError[] {
  return (parsePercent(value) ?? 0) > 100 ? [invalidField(field, value, 'must not be greater than 100%')] : [];
}

const pathFormat = "[A-Za-z0-9/\\-._~%!$&'()*+,;=:]+";

/** Validates a domain-prefixed path, such as `example.com/some/path`. */
export function domainPrefixedPath(field: string, value: string): readonly FieldError[] {
  if (value === '') return [requiredField(field)];
  const slash = value.indexOf('/');
  const [host, path] = [value.slice(0, Math.max(slash, 0)), value.slice(slash + 1)];
  if (host === '' || path === '') {
    return [invalidField(field, value, 'must be a domain-prefixed path (such as "acme.io/foo")')];
  }
  const isPath = new RegExp(`^${pathFormat}$`, 'u').test(path);
  return [
    ...invalidAll(field, host, dnsSubdomainProblems(host)),
    ...(isPath ? [] : [invalidField(field, path, `Invalid path (regex used for validation is '${pathFormat}')`)]),
  ];
}

/**
 * Checks that a list containing the wildcard `*` has no other values.
 * @param what the name of the values in the error message, such as `API groups`.
 */
export function wildcardAlone(
  field: string,
  values: readonly string[] | undefined,
  what: string,
): readonly FieldError[] {
  if (values === undefined || values.length < 2 || !values.includes('*')) return [];
  return [invalidField(field, values, `if '*' is present, must not specify other ${what}`)];
}

/**
 * Runs `check` on each item of a list, passing the item's field path, and collects the resulting errors or warnings.
 */
export function checkEach<T, Told = FieldError>(
  items: readonly T[] | undefined,
  path: string,
  check: (item: T, path: string, index: number) => readonly Told[],
): readonly Told[] {
  return items ? collectErrors(items, (item, index) => check(item, `${path}[${index}]`, index)) : [];
}

const noIndexes: ReadonlySet<number> = new Set();

/**
 * Returns the indexes of the items whose value duplicates that of an earlier item. Empty strings are never duplicates.
 */
export function findRepeatedIndexes<T>(
  items: readonly T[] | undefined,
  valueOf: (item: T) => string,
): ReadonlySet<number> {
  if (items === undefined || items.length < 2) return noIndexes;
  const seen = new Set<string>();
  const again = new Set<number>();
  items.forEach((item, index) => {
    const value = valueOf(item);
    if (value !== '' && seen.has(value)) again.add(index);
    seen.add(value);
  });
  return again;
}

const tokenMinSeconds = 600;
const tokenMaxSeconds = 2 ** 32;

/** Validates the `expirationSeconds` of a service account token. */
export function tokenLifeErrors(field: string, seconds = tokenMinSeconds): readonly FieldError[] {
  if (seconds < tokenMinSeconds)
    return [invalidField(field, seconds, 'may not specify a duration less than 10 minutes')];
  return seconds > tokenMaxSeconds
    ? [invalidField(field, seconds, 'may not specify a duration larger than 2^32 seconds')]
    : [];
}
