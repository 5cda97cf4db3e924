/** Consistent reads from the watch cache: waits until the cache is as fresh as a read requires. */
import { type GroupResource, resourceVersionTooLarge, serverTimeout } from '@flotilla/api';
import { timeoutSignal } from '@flotilla/base';
import type { EtcdClient } from '@flotilla/etcd-client';
import type { KindCache } from './kind-cache.ts';

/** How long a read waits for the cache; the same as in kube-apiserver. */
const waitMs = 3_000;

export interface Freshness {
  /** Resolves false if the cache did not catch up in time: read from the store instead. */
  newest(cache: KindCache, signal: AbortSignal): Promise<boolean>;
  /** @throws ApiError Timeout with cause ResourceVersionTooLarge. */
  notOlderThan(cache: KindCache, revision: number, signal: AbortSignal): Promise<void>;
  /** Like `newest`, for callers that cannot fall back to the store. @throws ApiError ServerTimeout. */
  mustBeNewest(cache: KindCache, resource: GroupResource, signal: AbortSignal): Promise<void>;
}

/** @param freshRevision returns a store revision that is read after the call. */
export function createFreshness(freshRevision: () => Promise<number>): Freshness {
  const reached = async (cache: KindCache, revision: number, signal: AbortSignal): Promise<boolean> => {
    // The initial list of a large collection is slow.
    if (!(await cache.loaded(signal))) return false;
    if (cache.revision >= revision) return true;
    return cache.reached(revision, AbortSignal.any([signal, timeoutSignal(waitMs)]));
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

/** Any key will do: only the response's revision matters. */
const healthKey = '/registry/health';

/**
 * Reads the store's current revision. Callers share reads, but only those that start after their call, so the result
 * covers every write that was acknowledged before it. Any number of callers cost at most two consecutive reads.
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
      // The read is sent after the running code has finished, so that its other callers can share it.
      next = Promise.resolve().then(start);
      return next;
    }
    next = running.then(start, start);
    return next;
  };
}
