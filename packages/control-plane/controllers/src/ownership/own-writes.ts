/**
 * Remembers the writes of a term that a cache may not show yet, for each key. A controller that counts (pods, replicas) decides nothing for
 * a key until the cache has caught up with the newest version that its own writes returned.
 */
import { parseResourceVersion } from '@flotilla/api-client';
import type { KubeObject } from '@flotilla/api';

export interface OwnWrites {
  wrote(key: string, object: KubeObject): void;
  /** Whether a cache at that revision shows all writes for the key. */
  areSeen(key: string, cacheRevision: number): boolean;
}

export function createOwnWrites(): OwnWrites {
  const revisions = new Map<string, number>();
  return {
    wrote(key, { metadata }) {
      revisions.set(key, Math.max(revisions.get(key) ?? 0, parseResourceVersion(metadata.resourceVersion)));
    },
    areSeen(key, cacheRevision) {
      const written = revisions.get(key);
      if (written === undefined || written <= cacheRevision) {
        revisions.delete(key);
        return true;
      }
      return false;
    },
  };
}
