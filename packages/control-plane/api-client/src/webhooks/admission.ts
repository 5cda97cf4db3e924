/** Answers AdmissionReviews with a controller's `validate` and `mutate`. A function that throws denies the request. */
import { type KubeObject, deepEqual } from '@flotilla/api';
import {
  type JsonObject,
  type Logger,
  errorMessageOf,
  isRecord,
  parseExactJson,
  stringifyExactJson,
} from '@flotilla/base';
import type { ReadonlyApiClient } from './readonly-client.ts';
import { checkedJson } from '../transport/large-integers.ts';

/** The second argument of `validate` and `mutate`. */
export interface AdmissionContext<T extends KubeObject> {
  /** The stored object, or undefined if the request creates the object. */
  readonly old: T | undefined;
  readonly user: { readonly username?: string; readonly groups?: readonly string[] };
  /** A client that can only read, because the request may be a dry run, or may still fail. */
  readonly client: ReadonlyApiClient;
  readonly logger: Logger;
  /** A signal that is aborted when the API server stops waiting. */
  readonly signal: AbortSignal;
}

/** The reasons for denying a request. Nothing, or an empty list, allows it. */
export type Denial = string | readonly string[] | undefined | void;

export interface AdmissionFunctions<T extends KubeObject> {
  validate?(object: T, context: AdmissionContext<T>): Denial | Promise<Denial>;
  mutate?(object: T, context: AdmissionContext<T>): T | undefined | void | Promise<T | undefined | void>;
}

interface Review<T extends KubeObject> extends Pick<AdmissionContext<T>, 'client' | 'logger' | 'signal'> {
  readonly step: 'validate' | 'mutate';
  readonly functions: AdmissionFunctions<T>;
  readonly onFailure: (error: unknown) => void;
}

/** Returns the response to the `request` of an AdmissionReview. */
export async function reviewAdmission<T extends KubeObject>(
  request: JsonObject,
  { step, functions, onFailure, ...rest }: Review<T>,
): Promise<object> {
  try {
    const object = request['object'] as T;
    const old = (request['oldObject'] ?? undefined) as T | undefined;
    // Otherwise an object that is older than a rule could never lose its finalizer.
    if (old && deepEqual(withoutFinalizers(old), withoutFinalizers(object))) return { allowed: true };
    const context = { ...rest, old, user: isRecord(request['userInfo']) ? request['userInfo'] : {} };
    if (step === 'validate') return verdictOf(await functions.validate?.(object, context));
    const copy = structuredClone(object);
    const mutated: unknown = (await functions.mutate?.(copy, context)) ?? copy;
    if (!isRecord(mutated) || !isRecord(mutated['metadata'])) throw new TypeError('it must return the whole object');
    const patch = diffAsJsonPatch(object, parseExactJson(checkedJson(mutated)));
    if (patch.length === 0) return { allowed: true };
    return { allowed: true, patchType: 'JSONPatch', patch: Buffer.from(stringifyExactJson(patch)).toString('base64') };
  } catch (error) {
    onFailure(error);
    return { allowed: false, status: { code: 500, message: `${step} failed: ${errorMessageOf(error)}` } };
  }
}

function withoutFinalizers({ metadata, ...fields }: KubeObject): object {
  const { finalizers: _, managedFields: _managers, resourceVersion: _version, ...rest } = metadata;
  return { ...fields, metadata: rest };
}

function verdictOf(denial: Denial): object {
  const reasons: readonly unknown[] = denial === undefined ? [] : [denial].flat();
  if (reasons.some((reason) => typeof reason !== 'string'))
    throw new TypeError('it must return a message, a list of messages, or nothing');
  if (reasons.length === 0) return { allowed: true };
  return { allowed: false, status: { code: 403, reason: 'Forbidden', message: reasons.join('; ') } };
}

/** Returns the RFC 6902 operations that turn one JSON value into another. An array that differs is replaced. */
function diffAsJsonPatch(before: unknown, after: unknown, path = ''): readonly object[] {
  if (!isRecord(before) || !isRecord(after))
    return stringifyExactJson(before) === stringifyExactJson(after) ? [] : [{ op: 'replace', path, value: after }];
  return [...new Set([...Object.keys(before), ...Object.keys(after)])].flatMap((key) => {
    const at = `${path}/${key.replaceAll('~', '~0').replaceAll('/', '~1')}`;
    if (!Object.hasOwn(after, key)) return [{ op: 'remove', path: at }];
    if (!Object.hasOwn(before, key)) return [{ op: 'add', path: at, value: after[key] }];
    return diffAsJsonPatch(before[key], after[key], at);
  });
}
