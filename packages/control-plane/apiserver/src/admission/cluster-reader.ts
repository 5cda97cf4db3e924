/**
 * Gives admission plugins read access to other objects through the watch caches, which avoids store requests and
 * repeated parsing. The results include at least this server's own last write to the same kind.
 *
 * A stale cache may cause a request to be allowed, but must never cause a rejection. One plugin can reject an object
 * because of stale data that another plugin read. So after a rejection, the whole decision is repeated if any of the
 * data that it read turns out to be stale.
 */
import { ApiError, type Kind, type KubeObject, type Resource, type Target } from '@flotilla/api';
import type { KindCache } from '../cache/kind-cache.ts';
import { type Version, versionToObject } from '../cache/version.ts';
import type { Freshness } from '../cache/freshness.ts';
import type { AcknowledgedWrite, Revocations } from '../cache/revocations.ts';
import { collectionPrefix, objectKey } from '../store/keys.ts';
import type { ClusterReader } from './plugin.ts';

export interface ClusterReaders {
  /** Returns a reader without the staleness check, for lookups that never cause a request to be rejected. */
  open(signal: AbortSignal): ClusterReader;
  /**
   * Runs `decision` against the caches. If it throws an ApiError after reading stale data, it runs a second time
   * against up-to-date caches.
   * @throws ApiError from `decision`, which is then based on state at least as recent as this call, or ServerTimeout if
   *   a cache does not catch up in time.
   */
  decide<T>(signal: AbortSignal, decision: (cluster: ClusterReader) => Promise<T>): Promise<T>;
  /** Records a write of this process before it is acknowledged, so that later decisions wait for it. */
  wrote(write: AcknowledgedWrite): void;
}

type Look = (cache: KindCache) => readonly Version[];

/** A record of one cache lookup and its result, so that the lookup can be repeated to detect stale data. */
interface Reading {
  readonly kind: Kind;
  readonly look: Look;
  readonly versions: readonly Version[];
}

const anyOne: Look = (cache) => cache.list('', () => true, { limit: 1 });

export function clusterReaders(
  cacheOf: (target: Pick<Target, 'kind'>) => KindCache,
  { freshness, revocations }: { readonly freshness: Freshness; readonly revocations: Revocations },
): ClusterReaders {
  // The keys are weak, so that a deleted CustomResourceDefinition's schemas and validators can be collected.
  const written = new WeakMap<Resource, number>();

  const lastWrite = ({ resource }: Kind): number => written.get(resource) ?? 0;
  const isCurrent = (cache: KindCache, kind: Kind): boolean => cache.isReady && cache.revision >= lastWrite(kind);

  /** Returns the cache of a kind after waiting until it includes this server's own writes. */
  const current = async (kind: Kind, signal: AbortSignal): Promise<KindCache> => {
    const cache = cacheOf({ kind });
    // If the wait ends because the request was aborted, this throws instead of returning an incomplete cache.
    if (!isCurrent(cache, kind) && !(await cache.reached(lastWrite(kind), signal))) signal.throwIfAborted();
    return cache;
  };

  /** Returns the cache of a kind after waiting until it includes every write made before this call, by any server. */
  const newest = async (kind: Kind, signal: AbortSignal): Promise<KindCache> => {
    const cache = cacheOf({ kind });
    await freshness.mustBeNewest(cache, { group: kind.group, resource: kind.plural }, signal);
    return cache;
  };

  /**
   * Creates a reader that gets its caches from `cacheFor`.
   * @param readings collects the cache lookups, so that they can be checked for stale data if admission rejects the
   *   request. Without it, `hasNone` always returns false, because its result could not be rechecked.
   */
  const readerOf = (cacheFor: typeof current, signal: AbortSignal, readings?: Reading[]): ClusterReader => {
    const read = async <T extends KubeObject>(kind: Kind, look: Look): Promise<readonly T[]> => {
      const versions = look(await cacheFor(kind, signal));
      readings?.push({ kind, look, versions });
      // The cast is safe because the cache of a kind holds only objects of that kind.
      return versions.map((version) => versionToObject(version) as T);
    };
    return {
      async get<T extends KubeObject>(typed: Kind<T>, name: string, namespace = '') {
        const kind = typed as unknown as Kind;
        const [object] = await read<T>(kind, (cache) => {
          const version = cache.get(objectKey({ kind, namespace, name }));
          return version ? [version] : [];
        });
        return object;
      },
      list<T extends KubeObject>(typed: Kind<T>, namespace = '') {
        const kind = typed as unknown as Kind;
        return read<T>(kind, (cache) =>
          cache.size === 0 ? [] : cache.list(collectionPrefix({ kind, namespace }), () => true),
        );
      },
      awaitParameters: () => revocations.pending('parameters', signal),
      hasNone(kind) {
        const cache = cacheOf({ kind });
        if (!readings || cache.size > 0 || !isCurrent(cache, kind)) return false;
        readings.push({ kind, look: anyOne, versions: [] });
        return true;
      },
    };
  };

  const isOld = async ({ kind, look, versions }: Reading, signal: AbortSignal): Promise<boolean> => {
    const now = look(await newest(kind, signal));
    return now.length !== versions.length || now.some(({ revision }, index) => revision !== versions[index]?.revision);
  };

  return {
    wrote(write) {
      const { kind } = write.target;
      written.set(kind.resource, Math.max(write.revision, lastWrite(kind)));
      revocations.record(write);
    },
    open: (signal) => readerOf(current, signal),
    async decide(signal, decision) {
      const behind = revocations.pending('admission', signal);
      if (behind) await behind;
      const readings: Reading[] = [];
      try {
        return await decision(readerOf(current, signal, readings));
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        const areOld = await Promise.all(readings.map((reading) => isOld(reading, signal)));
        if (!areOld.includes(true)) throw error;
        // The rejection was based on stale data, so `decision` runs again. This time every read waits for the latest
        // state, because the second run may read kinds that the first did not.
        return await decision(readerOf(newest, signal));
      }
    },
  };
}
