/** From the text of a request to an object: JSON, decoding, and the Status that a client gets when either fails. */
import type { KubeObject } from './object.ts';
import { errorMessageOf } from '@flotilla/base';
import { type Codec, compiledCodec } from './schema/codec.ts';
import { deepEqual } from './object-rules.ts';
import { parseJson } from './schema/parse-json.ts';
import type { Decoded } from './schema/decode.ts';
import { duplicateKeys } from './schema/duplicate-keys.ts';
import type { Model } from './schema/schema.ts';
import { badRequest, type ApiError } from './status.ts';

/** The type that a request body is decoded as: a kind, or the body of a subresource such as Binding. */
export interface BodyType<T> {
  readonly apiVersion: string;
  readonly kind: string;
  readonly model: Model<T>;
  readonly codec: Codec<T>;
}

/** The type of a request body that is not a served kind. */
export function bodyType<T>(apiVersion: string, kind: string, model: Model<T>): BodyType<T> {
  return { apiVersion, kind, model, codec: compiledCodec(model) };
}

/** How unknown and duplicate fields are handled: the query parameter `fieldValidation`. */
export type FieldValidation = 'Ignore' | 'Warn' | 'Strict';

/** `Pod in version "v1" cannot be handled as a Pod: …`, as the apiserver introduces every decoding failure. */
function cannotHandle({ apiVersion, kind }: BodyType<unknown>, text: string, cause?: unknown): ApiError {
  const version = apiVersion.slice(apiVersion.indexOf('/') + 1);
  return badRequest(`${kind} in version ${JSON.stringify(version)} cannot be handled as a ${kind}: ${text}`, cause);
}

export function strictDecodingText(problems: readonly string[]): string {
  return `strict decoding error: ${problems.join(', ')}`;
}

function parseBody(text: string, type: BodyType<unknown>): unknown {
  try {
    return parseJson(text);
  } catch (error) {
    throw cannotHandle(type, `json parse error: ${errorMessageOf(error)}`, error);
  }
}

/** A body may leave out its type, but not name another one. */
function checkType(value: unknown, type: BodyType<unknown>): void {
  if (typeof value !== 'object' || value === null) return;
  const { apiVersion, kind } = value as Partial<Record<'apiVersion' | 'kind', unknown>>;
  if (typeof kind === 'string' && kind !== '' && kind !== type.kind) {
    throw badRequest(`the kind in the data (${kind}) does not match the expected kind (${type.kind})`);
  }
  if (typeof apiVersion === 'string' && apiVersion !== '' && apiVersion !== type.apiVersion) {
    throw badRequest(
      `the API version in the data (${apiVersion}) does not match the expected API version (${type.apiVersion})`,
    );
  }
}

/** Decodes a parsed value; throws BadRequest. `apiVersion` and `kind` are filled in. */
export function decodeObject<T extends Partial<Pick<KubeObject, 'apiVersion' | 'kind'>>>(
  type: BodyType<T>,
  value: unknown,
): Decoded<T> {
  checkType(value, type);
  try {
    const { object, strictProblems } = type.codec.decode(value);
    return { object: { ...object, apiVersion: type.apiVersion, kind: type.kind }, strictProblems };
  } catch (error) {
    throw cannotHandle(type, errorMessageOf(error), error);
  }
}

/** Whether both objects would be stored identically. For example, an empty optional field counts as absent. */
export function sameWhenStored<T extends KubeObject>({ codec }: { readonly codec: Codec<T> }, a: T, b: T): boolean {
  return deepEqual(a, b) || deepEqual(codec.decode(apartFrom(a, b)).object, codec.decode(apartFrom(b, a)).object);
}

/** Leaves out the parts that the object shares with the other one. Most callers change the status alone. */
function apartFrom(object: KubeObject, other: KubeObject): unknown {
  return Object.fromEntries(Object.entries(object).filter(([key, part]) => part !== Reflect.get(other, key)));
}

/** Decodes a request body. Unknown and duplicate fields throw with `Strict`, and are returned with `Warn`. */
export function decodeBody<T extends Partial<Pick<KubeObject, 'apiVersion' | 'kind'>>>(
  type: BodyType<T>,
  text: string,
  fieldValidation: FieldValidation,
): Decoded<T> {
  const value = parseBody(text, type);
  // Most bodies are compact JSON, and this check costs a fraction of the search.
  const mayRepeatKeys = fieldValidation !== 'Ignore' && JSON.stringify(value) !== text.trimEnd();
  const { object, strictProblems: unknown } = decodeObject(type, value);
  if (fieldValidation === 'Ignore') return { object, strictProblems: [] };
  const duplicates = (mayRepeatKeys ? duplicateKeys(text) : []).map(
    (path) => `duplicate field ${JSON.stringify(path)}`,
  );
  const strictProblems = [...duplicates, ...unknown];
  if (fieldValidation === 'Strict' && strictProblems.length > 0)
    throw cannotHandle(type, strictDecodingText(strictProblems));
  return { object, strictProblems };
}
