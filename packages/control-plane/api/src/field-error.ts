/**
 * An error in one field: an outcome of validation, never thrown. The texts are Kubernetes' own (apimachinery
 * `validation/field`): clients and tests match on them.
 */
import { isRecord } from '@flotilla/base';

/** The `reason` of a cause in a Status of reason Invalid. */
export type FieldErrorType =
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
  /** Path such as `spec.containers[0].name`. */
  readonly field: string;
  /** Text without the path: `Invalid value: "x": must be …`. */
  readonly message: string;
}

const escapes: Readonly<Record<string, string>> = { '<': '\\u003c', '>': '\\u003e', '&': '\\u0026' };

/** Strings are quoted, numbers and booleans plain, the rest is JSON as Go writes it, in which labels and the like stand in order. */
function shown(value: unknown): string {
  if (value === undefined || value === null) return 'null';
  if (typeof value === 'string') return quoteLikeGo(value);
  const json = JSON.stringify(value, (_, part: unknown) => (isStringMap(part) ? sortedByKey(part) : part));
  return json.replaceAll(/[<>&]/gu, (character) => escapes[character] ?? character);
}

function isStringMap(value: unknown): value is Readonly<Record<string, string>> {
  if (!isRecord(value)) return false;
  return Object.values(value).every((item) => typeof item === 'string');
}

function sortedByKey(map: Readonly<Record<string, string>>): Readonly<Record<string, string>> {
  return Object.fromEntries(Object.entries(map).toSorted(([a], [b]) => (a < b ? -1 : 1)));
}

/** Go's %q for the printable characters that names and values hold. */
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
/** Like `invalidField`, for a value of another type than the schema of a custom resource wants. */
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
export function tooLong(field: string, maxLength: number): FieldError {
  return { type: 'FieldValueTooLong', field, message: `Too long: may not be more than ${maxLength} bytes` };
}
export function tooMany(field: string, actual: number, max: number): FieldError {
  return { type: 'FieldValueTooMany', field, message: `Too many: ${actual}: must have at most ${max} items` };
}
/** Formats an error as `spec.containers[0].name: Required value`. */
export function fieldErrorText(error: FieldError): string {
  return `${error.field}: ${error.message}`;
}

/** Validation of a list or map stops beyond this many errors: finding all of them would only keep the server busy. */
const soughtErrorsMax = 1000;
/** It also stops beyond this many characters, because each error may repeat the same long name or value. */
const soughtLengthMax = 1024 * 1024;
/** The most errors that are reported. A body can have very many, and each message is much longer than the mistake. */
const toldErrorsMax = 100;
/** No further error is reported once the texts are this long, in characters. */
export const toldLengthMax = 256 * 1024;

type Located = Pick<FieldError, 'field' | 'message'>;

/** The length of an error or of a warning; 0 for anything else. */
function textLength(found: unknown): number {
  if (typeof found === 'string') return found.length;
  const { field = '', message = '' } = found as Partial<Located>;
  return field.length + message.length;
}

/** Like `flatMap`, for errors or warnings: it stops when it has found too many, or too much text. */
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

/** Splits errors into those that an answer reports, and a remark such as `and 3 more` if there are others. */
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
