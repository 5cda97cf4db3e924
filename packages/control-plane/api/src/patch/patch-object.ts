/**
 * Applies the body of a PATCH request to an object, according to the content type. If the patch cannot be applied, the
 * error carries the Status that the client receives.
 */
import type { KubeObject } from '../object.ts';
import { isRecord, errorMessageOf } from '@flotilla/base';
import { decodeObject, strictDecodingText, type BodyType, type FieldValidation } from '../decode-body.ts';
import { invalidField } from '../field-error.ts';
import { parseJson } from '../schema/parse-json.ts';
import type { Decoded } from '../schema/decode.ts';
import { listStrictProblems } from '../schema/duplicate-keys.ts';
import { inGoForm } from '../go-form.ts';
import { ApiError, badRequest, invalidObject, unsupportedMediaType } from '../status.ts';
import { type Steps, atOnce } from '../steps.ts';
import { applyJsonPatch } from './json-patch.ts';
import { applyMergePatch } from './merge-patch.ts';
import { strategicMergeInSteps } from './strategic-merge-patch.ts';

/**
 * The content type of server-side apply. Despite the name, the body is JSON at this point, because the API server has
 * already converted the YAML.
 */
export const applyPatchType = 'application/apply-patch+yaml';

const strategicMergeType = 'application/strategic-merge-patch+json';
const mergeTypes = ['application/json-patch+json', 'application/merge-patch+json', strategicMergeType] as const;
export const patchTypes = [...mergeTypes, applyPatchType] as const;
export type PatchType = (typeof patchTypes)[number];
type MergeType = (typeof mergeTypes)[number];

/** Returns the patch content types that a type accepts. Only built-in types support strategic merge patch. */
export function supportedPatchTypes({ codec }: Pick<BodyType<unknown>, 'codec'>): readonly PatchType[] {
  return codec.isCompiled ? patchTypes : patchTypes.filter((type) => type !== strategicMergeType);
}

export interface PatchRequest<T> {
  readonly type: BodyType<T>;
  readonly current: T;
  /** The content type, with or without parameters. */
  readonly contentType: string;
  readonly body: string;
  readonly fieldValidation: FieldValidation;
  /** An optional check of the parsed patch before it is applied. It throws to reject the patch. */
  readonly screen?: ((patch: unknown) => void) | undefined;
}

function isMergeType(value: string): value is MergeType {
  return mergeTypes.some((type) => type === value);
}

function parsePatch(body: string): unknown {
  try {
    return parseJson(body);
  } catch (error) {
    throw badRequest(`error decoding patch: ${errorMessageOf(error)}`, error);
  }
}

function* patched<T extends KubeObject>(
  { type, current }: PatchRequest<T>,
  patchType: MergeType,
  patch: unknown,
): Steps<unknown> {
  // Built-in objects are first converted to the form that Go serializes, because a JSON patch may refer to empty
  // structs that exist in kube-apiserver, as in `add /spec/containers/0/resources/limits`.
  if (patchType === 'application/json-patch+json')
    return applyJsonPatch(type.codec.isCompiled ? inGoForm(type.model, current) : current, patch);
  if (!isRecord(patch)) throw badRequest('error decoding patch: json: cannot unmarshal the patch into an object');
  if (patchType === 'application/merge-patch+json') return applyMergePatch(current, patch);
  return yield* strategicMergeInSteps(type.model, current, patch);
}

/**
 * Returns the error for a patch whose result cannot be decoded. As in kube-apiserver, it is reported as an invalid
 * field named `patch`.
 */
function invalidPatch<T>({ type, body }: PatchRequest<T>, detail: string): ApiError {
  // A patch of a Secret is redacted because the error message is written to the audit log.
  const shown = type.kind === 'Secret' ? '<secret contents redacted>' : body;
  return invalidObject({ group: '', kind: '' }, '', [invalidField('patch', shown, detail)]);
}

/** Applies a patch and decodes the result. `fieldValidation` decides how unknown fields are handled. */
export function patchObject<T extends KubeObject>(request: PatchRequest<T>): Decoded<T> {
  return atOnce(patchInSteps(request));
}

/**
 * A generator version of `patchObject`, which applies a patch and decodes the result. It yields between steps, so that
 * other work can run.
 */
export function* patchInSteps<T extends KubeObject>(request: PatchRequest<T>): Steps<Decoded<T>> {
  const { type, body, contentType, fieldValidation } = request;
  const mediaType = contentType.split(';')[0]?.trim() ?? '';
  const accepted = supportedPatchTypes(type);
  if (!isMergeType(mediaType) || !accepted.includes(mediaType)) throw unsupportedMediaType(accepted);
  const patch = parsePatch(body);
  request.screen?.(patch);
  yield;
  const value = yield* patched(request, mediaType, patch);
  yield;
  const { object, strictProblems: unknown } = decodePatched(request, value);
  if (fieldValidation === 'Ignore') return { object, strictProblems: [] };
  const strictProblems = [...listStrictProblems(body), ...unknown];
  if (fieldValidation === 'Strict' && strictProblems.length > 0)
    throw invalidPatch(request, strictDecodingText(strictProblems));
  return { object, strictProblems };
}

function decodePatched<T extends KubeObject>(request: PatchRequest<T>, value: unknown): Decoded<T> {
  try {
    return decodeObject(request.type, value);
  } catch (error) {
    throw invalidPatch(request, errorMessageOf(error));
  }
}
