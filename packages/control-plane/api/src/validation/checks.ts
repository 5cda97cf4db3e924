/** The checks that many kinds share; each returns the errors of one field. */
import type { IntOrString } from '../object.ts';
import { type FieldError, collectErrors, invalidField, requiredField, notSupported } from '../field-error.ts';
import { parsePercent } from '../int-or-percent.ts';
import { invalidAll } from './metadata.ts';
import { dnsSubdomainProblems, portNameProblems, portNumberProblems } from './names.ts';

const negative = 'must be greater than or equal to 0';

export function nonNegative(field: string, value: number | undefined): readonly FieldError[] {
  return value !== undefined && value < 0 ? [invalidField(field, value, negative)] : [];
}

export function checkPositive(field: string, value: number | undefined): readonly FieldError[] {
  return value !== undefined && value <= 0 ? [invalidField(field, value, 'must be greater than zero')] : [];
}

/** Both ends are allowed values. */
export function checkRange(
  field: string,
  value: number | undefined,
  { min, max }: { readonly min: number; readonly max: number },
): readonly FieldError[] {
  return value !== undefined && (value < min || value > max)
    ? [invalidField(field, value, `must be between ${min} and ${max}, inclusive`)]
    : [];
}

/** The value must be there and be one of `supported`, which stand in the order in which the error lists them. */
export function requireOneOf(
  field: string,
  value: string | undefined,
  supported: readonly string[],
): readonly FieldError[] {
  if (value === undefined || value === '') return [requiredField(field)];
  return supported.includes(value) ? [] : [notSupported(field, value, supported)];
}

/** As `requireOneOf`, for a field that may be left out. */
export function allowOneOf(
  field: string,
  value: string | undefined,
  supported: readonly string[],
): readonly FieldError[] {
  return value === undefined ? [] : requireOneOf(field, value, supported);
}

/** As `allowOneOf`, but an empty text counts as a wrong value. */
export function knownValue(
  field: string,
  value: string | undefined,
  supported: readonly string[],
): readonly FieldError[] {
  return value === undefined || supported.includes(value) ? [] : [notSupported(field, value, supported)];
}

/** A text in a format of names.ts. */
export function requireFormat(
  field: string,
  value: string | undefined,
  format: (value: string) => readonly string[],
): readonly FieldError[] {
  return value === undefined || value === '' ? [requiredField(field)] : invalidAll(field, value, format(value));
}

/** As `requireFormat`, for a text that may be left out or empty. */
export function optionalFormatted(
  field: string,
  value: string | undefined,
  format: (value: string) => readonly string[],
): readonly FieldError[] {
  return value === undefined || value === '' ? [] : invalidAll(field, value, format(value));
}

/** As `optionalFormatted`, for a field that is a pointer in Go: an empty text is a value, and must fit the format. */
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

/** The number or the name of a port. */
export function portReference(field: string, port: IntOrString): readonly FieldError[] {
  return invalidAll(field, port, typeof port === 'number' ? portNumberProblems(port) : portNameProblems(port));
}

const percentText =
  "a valid percent string must be a numeric string followed by an ending '%' (e.g. '1%',  or '93%', regex used for validation is '[0-9]+%')";

/** A count that is not negative, or a percentage. */
export function countOrPercent(field: string, value: IntOrString): readonly FieldError[] {
  if (typeof value === 'number') return nonNegative(field, value);
  return parsePercent(value) === undefined ? [invalidField(field, value, percentText)] : [];
}

export function atMostAll(field: string, value: IntOrString): readonly FieldError[] {
  return (parsePercent(value) ?? 0) > 100 ? [invalidField(field, value, 'must not be greater than 100%')] : [];
}

const pathFormat = "[A-Za-z0-9/\\-._~%!$&'()*+,;=:]+";

/** `example.com/some/path`: a name that its owner's domain makes unique. */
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
 * An asterisk must not stand beside other values, because it includes them. `what` names those values: `API groups`.
 */
export function wildcardAlone(
  field: string,
  values: readonly string[] | undefined,
  what: string,
): readonly FieldError[] {
  if (values === undefined || values.length < 2 || !values.includes('*')) return [];
  return [invalidField(field, values, `if '*' is present, must not specify other ${what}`)];
}

/** Errors or warnings of each item of a list, with its path. */
export function checkEach<T, Told = FieldError>(
  items: readonly T[] | undefined,
  path: string,
  check: (item: T, path: string, index: number) => readonly Told[],
): readonly Told[] {
  return items ? collectErrors(items, (item, index) => check(item, `${path}[${index}]`, index)) : [];
}

const noIndexes: ReadonlySet<number> = new Set();

/** Values that an earlier item has already; empty ones don't count. */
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
