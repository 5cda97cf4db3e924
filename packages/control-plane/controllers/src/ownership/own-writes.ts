/**
 * Tracks, for each queue key, the controller's own writes that the cache may not show yet. A controller that counts
 * pods or replicas makes no decision for a key until the cache has reached the latest resourceVersion that its writes
 * returned.
 */
import { parseResourceVersion } from '@flotilla/api-client';
import type { KubeObject } from '@flotilla/api';

export interface OwnWrites {
  wrote(key: string, object: KubeObject): void;
  /** Returns true if a cache at `cacheRevision` already reflects all recorded writes for the key. */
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
