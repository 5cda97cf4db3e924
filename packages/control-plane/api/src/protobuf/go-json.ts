/**
 * Serializes JSON with exactly the bytes that Go's encoder produces. This matters because Go clients compare embedded
 * JSON byte by byte. For example, the DaemonSet controller creates revisions endlessly if it sends `\u0026\u0026` in
 * the `data` of a ControllerRevision and gets `&&` back.
 */
import { isRecord, stringifyExactJson } from '@flotilla/base';

const escaped = /[<>&\u2028\u2029]/gu;
const integerKey = /[{,]"\d+":/u;

/**
 * Serializes an API object as JSON. Only ControllerRevisions need Go's exact bytes, so other kinds use the faster
 * `stringifyExactJson`.
 */
export function objectJson(object: { readonly kind?: string | undefined }): string {
  return object.kind === 'ControllerRevision' ? goJson(object) : stringifyExactJson(object);
}

/**
 * Serializes a value as JSON with Go's escapes. Key order is preserved, except that the keys of an object with integer
 * keys are sorted.
 */
export function goJson(value: unknown): string {
  const text = stringifyExactJson(value);
  return withGoEscapes(integerKey.test(text) ? inGoOrder(value) : text);
}

export function withGoEscapes(json: string): string {
  return json.replace(escaped, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/**
 * Reverses `withGoEscapes`. The pattern also matches escaped backslashes, so that their second backslash is not
 * mistaken for the start of an escape.
 */
export function withoutGoEscapes(json: string): string {
  return json.replace(/\\\\|\\u(003[ce]|0026|202[89])/gu, (text, code?: string) =>
    code === undefined ? text : String.fromCharCode(Number.parseInt(code, 16)),
  );
}

/**
 * Serializes a value with Go's key order. JavaScript moves integer keys to the front of an object, so the original
 * order of an object with such keys is lost. In Go, that object can only be a map, and Go sorts map keys, so its keys
 * are sorted here.
 */
function inGoOrder(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map((item: unknown) => inGoOrder(item ?? null)).join(',')}]`;
  if (!isRecord(value)) return stringifyExactJson(value);
  const keys = Object.keys(value).filter((key) => value[key] !== undefined);
  if (/^\d+$/u.test(keys[0] ?? '')) keys.sort();
  return `{${keys.map((key) => `${JSON.stringify(key)}:${inGoOrder(value[key])}`).join(',')}}`;
}
