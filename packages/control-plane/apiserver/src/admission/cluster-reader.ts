/**
 * Reads other kinds for admission, from the watch caches: without a request to the store, and without parsing an object
 * twice. What it returns is at least as new as the last write of the same kind through this server.
 *
 * A cache may allow a request, but never reject it. One plugin may reject an object because another plugin read an
 * outdated cache. So the whole decision is made again if anything that it read turns out to be outdated.
 */
import { ApiError, type Kind, type KubeObject, type Resource, type Target } from '@flotilla/api';
import type { KindCache } from '../cache/kind-cache.ts';
import { type Version, versionToObject } from '../cache/version.ts';
import type { Freshness } from '../cache/freshness.ts';
import { collectionPrefix, objectKey } from '../store/keys.ts';
import type { ClusterReader } from './plugin.ts';

export interface ClusterReaders {
  /** Returns a reader for lookups that never lead to a rejection. */
  open(signal: AbortSignal): ClusterReader;
  /**
   * Calls `decision` once or twice.
   * @throws its ApiError, which then rests on a state that is newer than this call; ServerTimeout when a cache does not get there in time.
   */
  decide<T>(signal: AbortSignal, decision: (cluster: ClusterReader) => Promise<T>): Promise<T>;
  /** This server has written an object of the resource at this revision. */
  wrote(resource: Resource, revision: number): void;
}

type Look = (cache: KindCache) => readonly Version[];

/** A question to a cache, and its answer. */
interface Reading {
  readonly kind: Kind;
  readonly look: Look;
  readonly versions: readonly Version[];
}

const anyOne: Look = (cache) => cache.list('', () => true, { limit: 1 });

export function clusterReaders(
  cacheOf: (target: Pick<Target, 'kind'>) => KindCache,
  freshness: Freshness,
): ClusterReaders {
  // The keys are weak, so that a deleted CustomResourceDefinition's schemas and validators can be collected.
  const written = new WeakMap<Resource, number>();

  const lastWrite = ({ resource }: Kind): number => written.get(resource) ?? 0;
  const isCurrent = (cache: KindCache, kind: Kind): boolean => cache.isReady && cache.revision >= lastWrite(kind);

  /** Resolves with the cache once it includes this server's own writes. */
  const current = async (kind: Kind, signal: AbortSignal): Promise<KindCache> => {
    const cache = cacheOf({ kind });
    // A request that has ended must not be decided from an incomplete cache.
    if (!isCurrent(cache, kind) && !(await cache.reached(lastWrite(kind), signal))) signal.throwIfAborted();
    return cache;
  };

  /** Resolves with the cache once it includes every write from before this call. */
  const newest = async (kind: Kind, signal: AbortSignal): Promise<KindCache> => {
    const cache = cacheOf({ kind });
    await freshness.mustBeNewest(cache, { group: kind.group, resource: kind.plural }, signal);
    return cache;
  };

  /** @param readings collects what a first decision has read. Only such a decision may take a kind for empty without waiting. */
  const readerOf = (cacheFor: (kind: Kind) => Promise<KindCache>, readings?: Reading[]): ClusterReader => {
    const read = async <T extends KubeObject>(kind: Kind, look: Look): Promise<readonly T[]> => {
      const versions = look(await cacheFor(kind));
      readings?.push({ kind, look, versions });
      // The cache of a kind holds objects of that kind.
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
    wrote: (resource, revision) => void written.set(resource, Math.max(revision, written.get(resource) ?? 0)),
    open: (signal) => readerOf((kind) => current(kind, signal)),
    async decide(signal, decision) {
      const readings: Reading[] = [];
      try {
        return await decision(readerOf((kind) => current(kind, signal), readings));
      } catch (error) {
        if (!(error instanceof ApiError)) throw error;
        const areOld = await Promise.all(readings.map((reading) => isOld(reading, signal)));
        if (!areOld.includes(true)) throw error;
        // The second run may read kinds that the first did not.
        return await decision(readerOf((kind) => newest(kind, signal)));
      }
    },
  };
}
