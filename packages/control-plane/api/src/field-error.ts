/**
 * Defines `FieldError`, a validation error in one field. Field errors are returned, never thrown. The messages are
 * exactly those of Kubernetes (apimachinery `validation/field`), because clients and tests match on them.
 */
import { isRecord, stringifyExactJson } from '@flotilla/base';

/** The type of a field error. It appears as the `reason` of one cause in an `Invalid` Status. */
type FieldErrorType =
  | 'FieldValueNotFound'
  | 'FieldValueRequired'
  | 'FieldValueDuplicate'
  | 'FieldValueInvalid'
  | 'FieldValueNotSupported'
  | 'FieldValueForbidden'
  | 'FieldValueTooLong'
  | 'FieldValueTooMany'
  | 'FieldValueTypeInvalid'
  | 'InternalError';

export interface FieldError {
  readonly type: FieldErrorType;
  /** The path of the field, such as `spec.containers[0].name`. */
  readonly field: string;
  /** The error message without the field path, such as `Invalid value: "x": must be …`. */
  readonly message: string;
}

const escapes: Readonly<Record<string, string>> = { '<': '\\u003c', '>': '\\u003e', '&': '\\u0026' };

/**
 * Formats a value for an error message. Strings are quoted, and numbers and booleans are not. Anything else is JSON as
 * Go writes it, with the keys of string maps (such as labels) sorted.
 */
function shown(value: unknown): string {
  if (value === undefined || value === null) return 'null';
  if (typeof value === 'string') return quoteLikeGo(value);
  const json = stringifyExactJson(value, (_, part: unknown) => (isStringMap(part) ? sortedByKey(part) : part));
  return json.replaceAll(/[<>&]/gu, (character) => escapes[character] ?? character);
}

/** The structs whose fields can all be strings. They keep their order, unlike the keys of a map. */
const structKeys = new Set(['lastTransitionTime', 'uid']);

function isStringMap(value: unknown): value is Readonly<Record<string, string>> {
  if (!isRecord(value)) return false;
  return Object.entries(value).every(([key, item]) => typeof item === 'string' && !structKeys.has(key));
}

function sortedByKey(map: Readonly<Record<string, string>>): Readonly<Record<string, string>> {
  return Object.fromEntries(Object.entries(map).toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

/**
 * Quotes a string like Go's `%q`. The result is the same for the printable characters that names and values contain.
 */
export function quoteLikeGo(text: string): string {
  return JSON.stringify(text);
}

function detailed(prefix: string, detail: string): string {
  return detail === '' ? prefix : `${prefix}: ${detail}`;
}

export function requiredField(field: string, detail = ''): FieldError {
  return { type: 'FieldValueRequired', field, message: detailed('Required value', detail) };
}
export function invalidField(field: string, value: unknown, detail: string): FieldError {
  return { type: 'FieldValueInvalid', field, message: detailed(`Invalid value: ${shown(value)}`, detail) };
}
/** Returns an error like `invalidField` does, for a value that is too long to repeat. */
export function invalidWithoutValue(field: string, detail: string): FieldError {
  return { type: 'FieldValueInvalid', field, message: detailed('Invalid value', detail) };
}
/** Returns an error like `invalidField` does, for a value whose type does not match the schema of a custom resource. */
export function wrongType(field: string, value: unknown, detail: string): FieldError {
  return { ...invalidField(field, value, detail), type: 'FieldValueTypeInvalid' };
}
export function notSupported(field: string, value: unknown, supported: readonly string[]): FieldError {
  const values = supported.map(quoteLikeGo).join(', ');
  return {
    type: 'FieldValueNotSupported',
    field,
    message: `Unsupported value: ${shown(value)}: supported values: ${values}`,
  };
}
export function duplicateField(field: string, value: unknown, detail = ''): FieldError {
  return { type: 'FieldValueDuplicate', field, message: detailed(`Duplicate value: ${shown(value)}`, detail) };
}
export function forbidden(field: string, detail: string): FieldError {
  return { type: 'FieldValueForbidden', field, message: detailed('Forbidden', detail) };
}
export function notFound(field: string, value: unknown, detail = ''): FieldError {
  return { type: 'FieldValueNotFound', field, message: detailed(`Not found: ${shown(value)}`, detail) };
}
export function tooLong(field: string, maxLength: number, unit: 'bytes' | 'characters' = 'bytes'): FieldError {
  return { type: 'FieldValueTooLong', field, message: `Too long: may not be more than ${maxLength} ${unit}` };
}
export function tooMany(field: string, actual: number, max: number): FieldError {
  return {
    type: 'FieldValueTooMany',
    field,
    message: `Too many: ${actual}: must have at most ${max} ${max === 1 ? 'item' : 'items'}`,
  };
}
/** Formats an error as `spec.containers[0].name: Required value`. */
export function fieldErrorText(error: FieldError): string {
  return `${error.field}: ${error.message}`;
}

/**
 * Validation of a list or map stops once it has found more than this many errors, because finding them all would only
 * waste server time.
 */
const soughtErrorsMax = 1000;
/**
 * Validation of a list or map also stops once its errors total more than this many characters, because each error may
 * repeat the same long name or value.
 */
const soughtLengthMax = 1024 * 1024;
/**
 * The maximum number of errors in a response. A request body can have very many mistakes, and each message is much
 * longer than the mistake that causes it.
 */
const toldErrorsMax = 100;
/** Once the errors in a response total more than this many characters, no further error is added. */
export const toldLengthMax = 256 * 1024;

type Located = Pick<FieldError, 'field' | 'message'>;

/** Returns the number of characters in a field error or a warning string, and 0 for anything else. */
function textLength(found: unknown): number {
  if (typeof found === 'string') return found.length;
  const { field = '', message = '' } = found as Partial<Located>;
  return field.length + message.length;
}

/**
 * Runs `check` on each item and concatenates the resulting errors or warnings, like `flatMap`. It stops early when
 * there are too many results or too much text.
 */
export function collectErrors<T, Told = FieldError>(
  items: readonly T[],
  check: (item: T, index: number) => readonly Told[],
): readonly Told[] {
  const found: Told[] = [];
  let length = 0;
  for (let index = 0; index < items.length && found.length <= soughtErrorsMax && length <= soughtLengthMax; index++) {
    for (const one of check(items[index] as T, index)) {
      found.push(one);
      length += textLength(one);
    }
  }
  return found;
}

/**
 * Truncates a list of errors for a response. Returns the errors to report, and a remark such as `and 3 more` if some
 * were left out.
 */
export function errorsToTell<T extends Located>(
  errors: readonly T[],
): { readonly told: readonly T[]; readonly remark: readonly string[] } {
  const told: T[] = [];
  let length = 0;
  for (const error of errors.slice(0, soughtErrorsMax + 1)) {
    if (told.length < toldErrorsMax && length <= toldLengthMax) told.push(error);
    length += textLength(error);
  }
  if (told.length === errors.length) return { told, remark: [] };
  const mayHaveStopped = errors.length > soughtErrorsMax || length > soughtLengthMax;
  return { told, remark: [mayHaveStopped ? 'and many more' : `and ${errors.length - told.length} more`] };
}
