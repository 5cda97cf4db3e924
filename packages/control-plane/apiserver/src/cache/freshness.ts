/** Implements consistent reads from the watch cache, by waiting until the cache is as fresh as a read requires. */
import { type GroupResource, resourceVersionTooLarge, serverTimeout } from '@flotilla/api';
import { timeoutSignal } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/store-client';
import type { KindCache } from './kind-cache.ts';

/** How long a read waits for the cache to catch up. kube-apiserver uses the same value. */
export const catchUpMaxMs = 3_000;

export interface Freshness {
  /**
   * Waits until the cache has reached the store's current revision. Resolves to false on timeout, in which case the
   * caller should read from the store.
   */
  newest(cache: KindCache, signal: AbortSignal): Promise<boolean>;
  /**
   * Waits until the cache has reached `revision`.
   * @throws ApiError Timeout, with the cause ResourceVersionTooLarge, if the cache does not catch up in time.
   */
  notOlderThan(cache: KindCache, revision: number, signal: AbortSignal): Promise<void>;
  /**
   * Waits until the cache has reached the store's current revision, for callers that cannot fall back to the store.
   * @throws ApiError ServerTimeout if the cache does not catch up in time.
   */
  mustBeNewest(cache: KindCache, resource: GroupResource, signal: AbortSignal): Promise<void>;
}

/**
 * Creates the functions that wait for a watch cache to catch up.
 * @param freshRevision returns the store's current revision, from a read that starts after the call.
 */
export function createFreshness(freshRevision: () => Promise<number>): Freshness {
  const reached = async (cache: KindCache, revision: number, signal: AbortSignal): Promise<boolean> => {
    // Wait for the initial load without the `catchUpMaxMs` timeout, because listing a large collection is slow.
    if (!(await cache.loaded(signal))) return false;
    if (cache.revision >= revision) return true;
    return cache.reached(revision, AbortSignal.any([signal, timeoutSignal(catchUpMaxMs)]));
  };
  const newest = async (cache: KindCache, signal: AbortSignal): Promise<boolean> => {
    return reached(cache, await freshRevision(), signal);
  };
  return {
    newest,
    async notOlderThan(cache, revision, signal) {
      if (await reached(cache, revision, signal)) return;
      throw resourceVersionTooLarge({ requested: revision, current: cache.revision });
    },
    async mustBeNewest(cache, resource, signal) {
      if (!(await newest(cache, signal))) throw serverTimeout(resource, 'watch', 1);
    },
  };
}

/**
 * The key that is read to get the store's current revision. Any key would work, because only the revision in the
 * response is used.
 */
const healthKey = '/registry/health';

/**
 * Returns a function that reads the store's current revision. Concurrent callers share a read, but only one that starts
 * after their call, so the result covers every write that was acknowledged before the call. Any number of concurrent
 * callers cause at most two consecutive reads.
 */
export function createFreshRevision(client: EtcdClient): () => Promise<number> {
  let running: Promise<number> | undefined;
  let next: Promise<number> | undefined;

  const read = async (): Promise<number> => {
    try {
      const { header } = await client.kv.range({ key: healthKey, countOnly: true });
      return header.revision;
    } finally {
      running = undefined;
    }
  };
  const start = (): Promise<number> => {
    next = undefined;
    running = read();
    return running;
  };

  return () => {
    if (next) return next;
    if (!running) {
      // Start the read in a microtask, so that other calls from the currently running code can share it.
      next = Promise.resolve().then(start);
      return next;
    }
    next = running.then(start, start);
    return next;
  };
}
