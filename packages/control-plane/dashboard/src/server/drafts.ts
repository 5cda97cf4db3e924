/**
 * Handles drafts, which are unsaved YAML edits of an object. It validates a draft with a dry run, and keeps it from
 * overwriting what others have changed in the meantime.
 */
import type { KubeObject } from '@flotilla/api';
import { formatYaml as formatValue } from '@flotilla/base/format-yaml';
import { qualifiedKindName } from '../objects/kinds.ts';
import { mergeChanges, readVersion, withVersion } from '../objects/merge.ts';
import type { KindSchema } from '../objects/merge-values.ts';
import { findServedResource } from './discovery.ts';
import { Rejection, describeRequestError, getJson } from './request.ts';
import { replaceObject } from './writes.ts';

/** Debounce delay in milliseconds. A draft is validated once the user has stopped typing for this long. */
export const typingPauseMs = 400;

export interface Draft {
  readonly text: string;
  /** The version of the object from which the user started editing. */
  readonly base: KubeObject;
  /** The fields in which a merge has kept the user's value instead of somebody else's. */
  readonly conflicts?: readonly string[];
}

export interface Verdict {
  readonly tone: 'good' | 'waiting' | 'bad';
  readonly text: string;
  /** The object as the API server would store it, if the dry run succeeded. */
  readonly result?: KubeObject;
  /** Set if the server gave no verdict, so that the check must be repeated. */
  readonly isUnanswered?: true;
  /** Set if the draft is based on an older version of the object. */
  readonly isConflict?: true;
}

/** Formats a value as YAML. Keys are sorted as in kubectl, so that a diff never shows reordered keys. */
export const formatYaml = (value: unknown): string => formatValue(value, { sortsKeys: true });

/**
 * Returns the part of an object that an update can change, without server-managed metadata or a status that is a
 * subresource.
 */
export function writablePart(object: KubeObject): unknown {
  const { managedFields: _fields, resourceVersion: _version, generation: _generation, ...metadata } = object.metadata;
  return {
    ...object,
    metadata,
    ...(findServedResource(qualifiedKindName(object))?.subresources.includes('status') && { status: undefined }),
  };
}

/** Returns true if somebody has changed more than the status of the object, which changes constantly. */
export function isOvertaken({ base }: Draft, current: KubeObject): boolean {
  return formatYaml(writablePart(base)) !== formatYaml(writablePart(current));
}

/**
 * Returns the text to send for a draft. It always has a resourceVersion, so that the update fails with a conflict if it
 * would overwrite a change that the user has not seen.
 */
export function rebaseDraft(draft: Draft, current: KubeObject): string {
  const { text, base } = draft;
  if (![base.metadata.resourceVersion, ''].includes(readVersion(text))) return text;
  return withVersion(text, (isOvertaken(draft, current) ? base : current).metadata.resourceVersion ?? '') ?? text;
}

/** Reads the schema of the object's kind. For a built-in kind, it has the merge keys of the API server's table of facts. */
async function readSchema({ apiVersion, kind }: KubeObject): Promise<KindSchema> {
  const path = `/openapi/v3/${apiVersion.includes('/') ? 'apis' : 'api'}/${apiVersion}`;
  const { components } = await getJson<{ readonly components?: { readonly schemas?: KindSchema['named'] } }>(path);
  const named = components?.schemas ?? {};
  const root = Object.values(named).find((one) =>
    one['x-kubernetes-group-version-kind']?.some((gvk) => gvk.kind === kind),
  );
  return { root, named };
}

/**
 * Adds to a draft what others have changed meanwhile. Returns undefined if its text is not valid YAML. Throws the same
 * errors as `fetchFromServer`.
 */
export async function mergeDraft(
  { text, base, conflicts = [] }: Draft,
  current: KubeObject,
): Promise<Draft | undefined> {
  const merged = mergeChanges(
    text,
    { base: writablePart(base), current: writablePart(current) },
    await readSchema(current),
  );
  if (!merged) return undefined;
  return {
    text: withVersion(merged.text, current.metadata.resourceVersion ?? '') ?? merged.text,
    base: current,
    conflicts: [...new Set([...conflicts, ...merged.conflicts])],
  };
}

/** Sends a draft. If somebody else has changed the object, the error points to Merge. */
export async function sendDraft(
  draft: Draft,
  current: KubeObject,
  { dryRun }: { readonly dryRun: boolean },
): ReturnType<typeof replaceObject> {
  try {
    return await replaceObject(current, { yaml: rebaseDraft(draft, current), dryRun });
  } catch (error) {
    if (!(error instanceof Rejection) || error.code !== 409) throw error;
    const advice = 'Choose Merge to add their change to your draft, or Discard to start again.';
    throw new Rejection(409, `Somebody else has changed this object since you began to edit it. ${advice}`);
  }
}

export async function checkDraft(draft: Draft, current: KubeObject): Promise<Verdict> {
  try {
    const { result, warnings } = await sendDraft(draft, current, { dryRun: true });
    const text = 'The server would accept this.';
    return warnings
      ? { tone: 'waiting', text: `${text} Warnings: ${warnings}`, result }
      : { tone: 'good', text, result };
  } catch (error) {
    const isConflict = error instanceof Rejection && error.code === 409;
    const isAnswered = error instanceof Rejection && error.code < 500 && error.code !== 429;
    return {
      tone: 'bad',
      text: describeRequestError(error),
      ...(isConflict && { isConflict }),
      ...(!isAnswered && { isUnanswered: true }),
    };
  }
}
