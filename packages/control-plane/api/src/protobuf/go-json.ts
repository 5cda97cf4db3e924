/**
 * JSON with the bytes that Go's encoder gives it. Go clients compare embedded JSON as bytes: the DaemonSet controller creates
 * revisions for ever if the `data` of a ControllerRevision comes back with `&&` for the `\u0026\u0026` that it sent.
 */
import { isRecord } from '@flotilla/base';

const escaped = /[<>&\u2028\u2029]/gu;
const integerKey = /[{,]"\d+":/u;

/** The JSON of an API object. Only ControllerRevisions need Go's bytes; the other kinds are spared the cost. */
export function objectJson(object: { readonly kind?: string | undefined }): string {
  return object.kind === 'ControllerRevision' ? goJson(object) : JSON.stringify(object);
}

/** Keys keep their order. */
export function goJson(value: unknown): string {
  const text = JSON.stringify(value);
  return withGoEscapes(integerKey.test(text) ? inGoOrder(value) : text);
}

export function withGoEscapes(json: string): string {
  return json.replace(escaped, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** The inverse of `withGoEscapes`. An escaped backslash is matched too, so that it begins no escape. */
export function withoutGoEscapes(json: string): string {
  return json.replace(/\\\\|\\u(003[ce]|0026|202[89])/gu, (text, code?: string) =>
    code === undefined ? text : String.fromCharCode(Number.parseInt(code, 16)),
  );
}

/** JavaScript moves integer keys to the front. In Go only maps have such keys, and maps are written sorted. */
function inGoOrder(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map((item: unknown) => inGoOrder(item ?? null)).join(',')}]`;
  if (!isRecord(value)) return JSON.stringify(value);
  const keys = Object.keys(value).filter((key) => value[key] !== undefined);
  if (/^\d+$/u.test(keys[0] ?? '')) keys.sort();
  return `{${keys.map((key) => `${JSON.stringify(key)}:${inGoOrder(value[key])}`).join(',')}}`;
}
