/**
 * Deletes the content of a terminating namespace: the objects of all namespaced resources. Pods are deleted first, so
 * that they stop before the objects that they depend on disappear. Objects are listed from the API server, not from a
 * cache, so that none is missed.
 */
import { type KubeObject, type Namespace, type Pod, isFinished } from '@flotilla/api';
import {
  type ApiClient,
  type ResourceType,
  type ServedResource,
  discoverResources,
  isConflict,
  isNotFound,
  isUnimplemented,
} from '@flotilla/api-client';
import { errorMessageOf } from '@flotilla/base';

export interface Content {
  /** The objects that still exist, keyed by `plural.group`. */
  readonly remaining: ReadonlyMap<string, readonly KubeObject[]>;
  /** The API group versions for which discovery failed. They may still have objects in the namespace. */
  readonly staleVersions: readonly string[];
  /** The errors of failed deletions. */
  readonly failures: readonly string[];
}

export function isEmpty({ remaining, staleVersions, failures }: Content): boolean {
  return remaining.size === 0 && staleVersions.length === 0 && failures.length === 0;
}

/** The key under which pods are listed in `Content.remaining`, in the form `plural.group`. */
export const podsKey = 'pods.';

/**
 * Returns `content` with an added failure if the namespace's remaining pods are overdue. They are overdue if none of
 * them has a finalizer and the longest of their grace periods has passed since the namespace was deleted.
 */
export function withOverduePods(content: Content, { metadata: namespace }: Namespace, nowMs: number): Content {
  const pods = (content.remaining.get(podsKey) ?? []) as readonly Pod[];
  const waitedSeconds = (nowMs - Date.parse(namespace.deletionTimestamp ?? '')) / 1000;
  const isAwaited = (pod: Pod): boolean =>
    Boolean(pod.metadata.finalizers?.length) ||
    (!isFinished(pod) && waitedSeconds < (pod.spec.terminationGracePeriodSeconds ?? 0));
  // Pods without a deletion grace period are not overdue. They were removed immediately, and are in the list only
  // because a delete request returns the deleted pod.
  if (pods.some(isAwaited) || pods.every(({ metadata }) => !metadata.deletionGracePeriodSeconds)) return content;
  const failure = `unexpected items still remain in namespace: ${namespace.name} for gvr: /v1, Resource=pods`;
  return { ...content, failures: [...content.failures, failure] };
}

/** Maximum number of objects of one resource that are deleted concurrently. */
const batchSize = 100;

/**
 * Deletes all objects in the namespace. Other resources are deleted only once no pods remain.
 * @returns the content that still exists afterward
 */
export async function deleteContent(client: ApiClient, namespace: string, signal: AbortSignal): Promise<Content> {
  const { resources, staleVersions } = await discoverResources(client, { signal });
  const remaining = new Map<string, readonly KubeObject[]>();
  const failures: string[] = [];
  const deleteAll = async (types: readonly ServedResource[]): Promise<void> => {
    const outcomes = await Promise.allSettled(
      types.map(async (type) => {
        const left = await deleteResource(client, { type, namespace }, signal);
        if (left.length > 0) remaining.set(`${type.plural}.${type.group}`, left);
      }),
    );
    for (const outcome of outcomes) if (outcome.status === 'rejected') failures.push(errorMessageOf(outcome.reason));
  };
  const deletable = resources.filter(
    ({ namespaced, verbs }) => namespaced && verbs.includes('delete') && verbs.includes('list'),
  );
  const isPods = ({ group, plural }: ServedResource): boolean => group === '' && plural === 'pods';
  await deleteAll(deletable.filter(isPods));
  if (remaining.size === 0) await deleteAll(deletable.filter((type) => !isPods(type)));
  signal.throwIfAborted();
  return { remaining, staleVersions, failures };
}

async function deleteResource(
  client: ApiClient,
  { type, namespace }: { readonly type: ResourceType; readonly namespace: string },
  signal: AbortSignal,
): Promise<readonly KubeObject[]> {
  const resource = client.resource(type);
  const remove = async ({ metadata }: KubeObject): Promise<KubeObject | undefined> => {
    const { name, uid = '', deletionTimestamp } = metadata;
    const at = { namespace, name };
    if (deletionTimestamp !== undefined) return await resource.get(at, { signal }).catch(undefinedIfGone);
    const options = { preconditions: { uid }, propagationPolicy: 'Background' };
    return await resource.delete(at, options, { signal }).catch(undefinedIfGone);
  };
  try {
    const { items } = await resource.list({ namespace, signal });
    const left: KubeObject[] = [];
    for (let start = 0; start < items.length; start += batchSize) {
      const answers = await Promise.all(items.slice(start, start + batchSize).map(remove));
      left.push(...answers.filter((object) => object !== undefined));
    }
    return left;
  } catch (error) {
    // A resource that is no longer served has no objects.
    if (isNotFound(error) || isUnimplemented(error)) return [];
    throw error;
  }
}

function undefinedIfGone(error: unknown): undefined {
  if (!isNotFound(error) && !isConflict(error)) throw error;
}
