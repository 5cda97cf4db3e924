/** Waits until an object is in some state, by watching it. The caller sets the time limit. */
import { ApiError, type KubeObject } from '@flotilla/api';
import { type Clock, createTaskGroup, systemClock, withAnySignal, within } from '@flotilla/base';
import type { ApiClient, ObjectName, ResourceType } from '../client/client.ts';
import { nameSelector } from '../client/keys.ts';
import { createInformer } from './informer.ts';

export interface AwaitOptions extends ObjectName {
  /** A further field selector, for a caller that may only watch some of the objects. */
  readonly fieldSelector?: string;
  readonly clock?: Clock;
  readonly signal?: AbortSignal | undefined;
  /** Default: no limit. */
  readonly timeoutMs?: number | undefined;
}

type Condition<T, R> = (object: T | undefined) => R | undefined | false;
type Call<T extends KubeObject, R, Limit> = [ApiClient, ResourceType<T>, Condition<T, R>, AwaitOptions & Limit];

/** The status codes of a list or watch that another attempt would get again. */
const finalCodes: readonly number[] = [400, 401, 403, 404, 405];

/**
 * Calls `condition` with the object called `name`, at first and after each change, until it returns something other than
 * undefined or false, and returns that. It gets undefined while the object does not exist. The watch outlasts outages of
 * the API server.
 * @returns undefined if the condition does not hold after `timeoutMs`
 * @throws the reason of the aborted signal, an error of `condition`, or an ApiError if the server refuses the watch
 */
export function awaitCondition<T extends KubeObject, R>(
  ...call: Call<T, R, { readonly timeoutMs?: never }>
): Promise<R>;
export function awaitCondition<T extends KubeObject, R>(...call: Call<T, R, object>): Promise<R | undefined>;
export async function awaitCondition<T extends KubeObject, R>(
  client: ApiClient,
  type: ResourceType<T>,
  condition: Condition<T, R>,
  { name, namespace, fieldSelector: further, signal, clock = systemClock, timeoutMs }: AwaitOptions,
): Promise<R | undefined> {
  const failed = new AbortController();
  const onFailure = (error: unknown): void => {
    if (error instanceof ApiError && finalCodes.includes(error.code)) failed.abort(error);
  };
  const fieldSelector = further ? `${nameSelector(name)},${further}` : nameSelector(name);
  const informer = createInformer(client, type, { namespace, fieldSelector, clock, onFailure });
  let result: R | undefined;
  const holds = (): boolean => {
    try {
      const found = informer.hasSynced() && condition(informer.list()[0]);
      if (found !== false) result = found;
    } catch (error) {
      failed.abort(error);
    }
    return result !== undefined;
  };
  const group = createTaskGroup();
  informer.start(group);
  try {
    await withAnySignal([failed.signal, ...(signal ? [signal] : [])], (either) => {
      const held = Promise.race([informer.waitUntil(holds, either), group.stopped]);
      return timeoutMs === undefined ? held : within(held, { clock, timeoutMs });
    });
    return result;
  } catch (error) {
    failed.signal.throwIfAborted();
    signal?.throwIfAborted();
    throw error;
  } finally {
    await group.close();
  }
}
