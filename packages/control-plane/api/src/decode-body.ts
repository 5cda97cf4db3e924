/**
 * Converts a request body to an API object. It parses the JSON, decodes the fields, and builds the Status that the
 * client receives if either step fails.
 */
import type { KubeObject } from './object.ts';
import { errorMessageOf, stringifyExactJson } from '@flotilla/base';
import { type Codec, compiledCodec } from './schema/codec.ts';
import { deepEqual } from './object-rules.ts';
import { parseJson } from './schema/parse-json.ts';
import type { Decoded } from './schema/decode.ts';
import { listStrictProblems } from './schema/duplicate-keys.ts';
import type { Model } from './schema/schema.ts';
import { badRequest, type ApiError } from './status.ts';

/** The type that a request body is decoded as: a kind, or the body of a subresource such as Binding. */
export interface BodyType<T> {
  readonly apiVersion: string;
  readonly kind: string;
  readonly model: Model<T>;
  readonly codec: Codec<T>;
}

/** Creates the `BodyType` for a request body that is not a served kind, such as a Binding. */
export function bodyType<T>(apiVersion: string, kind: string, model: Model<T>): BodyType<T> {
  return { apiVersion, kind, model, codec: compiledCodec(model) };
}

/** How unknown and duplicate fields are handled: the query parameter `fieldValidation`. */
export type FieldValidation = 'Ignore' | 'Warn' | 'Strict';

/**
 * Returns the BadRequest error for a decoding failure, with kube-apiserver's prefix:
 * `Pod in version "v1" cannot be handled as a Pod: …`.
 */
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

/** Throws BadRequest if the body has a different `kind` or `apiVersion` than expected. The body may omit both. */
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

/**
 * Decodes a parsed JSON value as the given type, and fills in `apiVersion` and `kind`.
 * @throws ApiError BadRequest if the value cannot be decoded
 */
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

/**
 * Returns true if two objects would be identical once stored. For example, an empty optional field is the same as an
 * absent one.
 */
export function sameWhenStored<T extends KubeObject>({ codec }: { readonly codec: Codec<T> }, a: T, b: T): boolean {
  return deepEqual(a, b) || deepEqual(codec.decode(apartFrom(a, b)).object, codec.decode(apartFrom(b, a)).object);
}

/**
 * Returns the object without the top-level fields that it shares by reference with `other`. Such fields are known to be
 * equal, so a comparison need not decode them. That usually leaves little to decode, because most callers change only
 * the status.
 */
function apartFrom(object: KubeObject, other: KubeObject): unknown {
  return Object.fromEntries(Object.entries(object).filter(([key, part]) => part !== Reflect.get(other, key)));
}

/**
 * Parses and decodes a request body. Unknown and duplicate fields cause a BadRequest with `Strict`, and are returned in
 * `strictProblems` with `Warn`.
 */
export function decodeBody<T extends Partial<Pick<KubeObject, 'apiVersion' | 'kind'>>>(
  type: BodyType<T>,
  text: string,
  fieldValidation: FieldValidation,
): Decoded<T> {
  const value = parseBody(text, type);
  // A body that serializes back to the same text has no duplicate keys. Most bodies are compact JSON and pass this
  // test, which is much cheaper than searching for duplicates.
  const mayRepeatKeys = fieldValidation !== 'Ignore' && stringifyExactJson(value) !== text.trimEnd();
  const { object, strictProblems: unknown } = decodeObject(type, value);
  if (fieldValidation === 'Ignore') return { object, strictProblems: [] };
  const duplicates = mayRepeatKeys ? listStrictProblems(text) : [];
  // Kubernetes finds the unknown fields of a built-in kind while it parses, and those of a custom resource afterwards.
  const areInterleaved = type.codec.isCompiled && duplicates.length > 0 && unknown.length > 0;
  const strictProblems = areInterleaved ? listStrictProblems(text, unknown) : [...duplicates, ...unknown];
  if (fieldValidation === 'Strict' && strictProblems.length > 0)
    throw cannotHandle(type, strictDecodingText(strictProblems));
  return { object, strictProblems };
}
