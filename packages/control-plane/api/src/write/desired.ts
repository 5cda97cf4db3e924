/**
 * Computes the desired object of a write request: the request body itself, or the result of a patch or a server-side
 * apply.
 */
import { isRecord } from '@flotilla/base';
import { applyInSteps } from '../apply/managed-fields.ts';
import { rootPlace } from '../apply/shape.ts';
import { typedProblem } from '../apply/typed-errors.ts';
import { decodeBody, decodeObject } from '../decode-body.ts';
import { forbidden, requiredField } from '../field-error.ts';
import type { KubeObject } from '../object.ts';
import { parseJson } from '../schema/parse-json.ts';
import { patchInSteps } from '../patch/patch-object.ts';
import type { Decoded } from '../schema/decode.ts';
import { badRequest, invalidObject, notFound } from '../status.ts';
import { type Steps, noSteps } from '../steps.ts';
import { checkManyEmptyItems } from './empty-items.ts';
import { isApply, fieldsResetByEndpoint, requestWriter } from './managed-fields-after.ts';
import { matchToRequestUrl, checkManyLabels } from './metadata.ts';
import type { WriteDependencies, WriteRequest } from './object-write.ts';
import type { ServedPart } from './served-part.ts';
import { groupResourceOf } from './target.ts';

/**
 * Computes the desired object from the stored one. The result is in the request's API version, with the name and
 * namespace from the request URL.
 */
export type Desired = (stored: KubeObject | undefined) => Steps<KubeObject>;

/**
 * Returns the function that computes the desired object of a write request. That function throws if the request cannot
 * be applied to the stored object.
 * @throws ApiError if the request body cannot be decoded.
 */
export function desiredBy(request: WriteRequest, part: ServedPart, dependencies: WriteDependencies): Desired {
  if (isApply(request)) return desiredByApply(request, part, dependencies);
  if (request.operation === 'patch') return desiredByPatch(request, part);
  const { decoded, body, fieldValidation, target } = request;
  const object =
    decoded ??
    matchToRequestUrl(named(accepted(decodeBody(part.type, body, fieldValidation), request), request), target);
  return () => noSteps(object);
}

/** Body length above which `checkManyLabels` runs. A shorter body cannot contain enough labels to need that check. */
const largeBodyLength = 6000;

function desiredByPatch(request: WriteRequest, { type, view, draft = view }: ServedPart): Desired {
  const { target, contentType, body, fieldValidation, force } = request;
  if (force) throw invalidOptions([forbidden('force', 'may not be specified for non-apply patch')]);
  const screen = body.length > largeBodyLength ? (patch: unknown): void => checkManyLabels(patch, target) : undefined;
  return function* (stored) {
    if (!stored) throw notFound(groupResourceOf(target), target.name);
    const patched = yield* patchInSteps({ type, current: draft(stored), contentType, body, fieldValidation, screen });
    yield;
    return matchToRequestUrl(named(accepted(patched, request), request), target);
  };
}

/**
 * Returns the object after checking that it has a name.
 * @throws ApiError BadRequest if an update or a patch leaves the object without a name.
 */
function named(object: KubeObject, { operation, target }: WriteRequest): KubeObject {
  if (operation === 'create' || object.metadata.name) return object;
  throw badRequest(`the name of the object (${target.name} based on URL) was undeterminable: name must be provided`);
}

/**
 * Runs the early checks for very large objects, warns the client about unknown and duplicate fields, and returns the
 * decoded object.
 */
function accepted<T extends KubeObject>(
  { object, strictProblems }: Decoded<T>,
  { warn, target, body, subresource }: WriteRequest,
): T {
  if (body.length > largeBodyLength) checkManyLabels(object, target);
  if (subresource === '') checkManyEmptyItems(object, body, target);
  for (const problem of strictProblems) warn(problem);
  return object;
}

function desiredByApply(
  request: WriteRequest,
  { type, view, draft = view, appliedFields }: ServedPart,
  { clock }: WriteDependencies,
): Desired {
  const { target, body, force, fieldManager } = request;
  if (fieldManager === '') throw invalidOptions([requiredField('fieldManager', 'is required for apply patch')]);
  const fields = configurationOf(body);
  const { object } = decodeObject(type, fields);
  checkManyLabels(matchToRequestUrl(object, target), target);
  // This reads the raw metadata because decoding drops empty values, and an empty `managedFields` or `resourceVersion`
  // matters here.
  const given = isRecord(fields) && isRecord(fields['metadata']) ? fields['metadata'] : {};
  if (given['managedFields']) throw badRequest('metadata.managedFields must be nil');
  const version = 'resourceVersion' in given ? (object.metadata.resourceVersion ?? '') : undefined;
  const problem = typedProblem(rootPlace(type), fields, { allowDuplicates: false });
  if (problem !== undefined) {
    if (!isRecord(fields) || fields['apiVersion'] === undefined) {
      throw badRequest(
        `Incorrect version specified in apply patch. Specified patch version: , expected: ${type.apiVersion}`,
      );
    }
    const { name, namespace = '' } = object.metadata;
    const what = `${namespace}/${name}; ${type.apiVersion}, Kind=${type.kind}`;
    // This returns 400 because the client is at fault. Kubernetes returns 500 for the same error.
    throw badRequest(`failed to create typed patch object (${what}): ${problem}`);
  }
  if (request.subresource === '') checkManyEmptyItems(object, body, target);
  const writer = requestWriter(request, clock.wallMs());
  const { kind } = target;
  const apply = (live: KubeObject | undefined, wanted: unknown): Steps<KubeObject> =>
    applyInSteps({ kind, live, writer, resetFields: fieldsResetByEndpoint(request) }, { fields: wanted, force });
  function* resultOn(stored: KubeObject | undefined): Steps<KubeObject> {
    if (!stored || !appliedFields) return yield* apply(stored && view(stored), fields);
    // A subresource of another kind, such as Scale, is applied to the parent object, because field ownership is tracked
    // on the parent.
    const whole = yield* apply(kind.fromStored(stored), appliedFields(fields));
    const part = draft(kind.resource.defaults(kind.toStored(whole)));
    return { ...part, metadata: { ...part.metadata, managedFields: whole.metadata.managedFields } };
  }
  return function* (stored) {
    const result = yield* resultOn(stored);
    yield;
    const decoded = (value: object): KubeObject => decodeObject(type, value).object;
    const completed = type.codec.complete?.(result);
    const { apiVersion, kind: name } = type;
    const applied = completed
      ? { ...completed, metadata: decoded({ apiVersion, kind: name, metadata: result.metadata }).metadata }
      : decoded(result);
    return matchToRequestUrl(named({ ...applied, metadata: withVersion(applied, version) }, request), target);
  };
}

/**
 * Returns the metadata of an apply result with the resourceVersion from the applied configuration, which acts as a
 * precondition. If the configuration has none, the field is removed.
 */
function withVersion(applied: KubeObject, resourceVersion: string | undefined): KubeObject['metadata'] {
  const { resourceVersion: _, ...metadata } = applied.metadata;
  return { ...metadata, ...(resourceVersion !== undefined && { resourceVersion }) };
}

function configurationOf(body: string): unknown {
  try {
    return parseJson(body);
  } catch (error) {
    throw badRequest('error decoding YAML: the applied configuration is not an object', error);
  }
}

function invalidOptions(errors: Parameters<typeof invalidObject>[2]): Error {
  return invalidObject({ group: 'meta.k8s.io', kind: 'PatchOptions' }, '', errors);
}
