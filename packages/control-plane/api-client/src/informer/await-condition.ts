/** Waits until objects are in some state, by watching them. The caller sets the time limit with its signal. */
import { ApiError, type KubeObject } from '@flotilla/api';
import { createTaskGroup, withAnySignal } from '@flotilla/base';
import type { ApiClient, ResourceType } from '../client/client.ts';
import { type InformerOptions, createInformer } from './informer.ts';

export interface AwaitOptions<T extends KubeObject> extends Pick<
  InformerOptions<T>,
  'namespace' | 'labelSelector' | 'fieldSelector' | 'clock' | 'logger'
> {
  readonly signal?: AbortSignal | undefined;
}

/** The status codes of a list or watch that another attempt would get again. */
const finalCodes: readonly number[] = [400, 401, 403, 404, 405];

/**
 * Calls `condition` with the selected objects, at first and after each change, until it returns something other than
 * undefined or false, and returns that. The watch outlasts outages of the API server.
 * @throws the reason of the aborted signal, an error of `condition`, or an ApiError if the server refuses the watch
 */
export async function awaitObjects<T extends KubeObject, R>(
  client: ApiClient,
  type: ResourceType<T>,
  condition: (objects: readonly T[]) => R | undefined | false,
  { signal, ...options }: AwaitOptions<T> = {},
): Promise<R> {
  const failed = new AbortController();
  const onFailure = (error: unknown): void => {
    if (error instanceof ApiError && finalCodes.includes(error.code)) failed.abort(error);
  };
  const informer = createInformer(client, type, { ...options, onFailure });
  let result: R | undefined | false;
  const holds = (): boolean => {
    try {
      result = informer.hasSynced() && condition(informer.list());
    } catch (error) {
      failed.abort(error);
    }
    return result !== undefined && result !== false;
  };
  const group = createTaskGroup();
  informer.start(group);
  try {
    await withAnySignal([failed.signal, ...(signal ? [signal] : [])], (either) =>
      Promise.race([informer.waitUntil(holds, either), group.stopped]),
    );
    return result as R;
  } catch (error) {
    failed.signal.throwIfAborted();
    signal?.throwIfAborted();
    throw error;
  } finally {
    await group.close();
  }
}

/** Works like `awaitObjects` for the one object called `name`. `condition` gets undefined while it does not exist. */
export function awaitCondition<T extends KubeObject, R>(
  client: ApiClient,
  type: ResourceType<T>,
  condition: (object: T | undefined) => R | undefined | false,
  { name, ...options }: Omit<AwaitOptions<T>, 'fieldSelector' | 'labelSelector'> & { readonly name: string },
): Promise<R> {
  const fieldSelector = `metadata.name=${name.replaceAll(/[\\,=]/g, String.raw`\$&`)}`;
  return awaitObjects(client, type, ([object]) => condition(object), { ...options, fieldSelector });
}
