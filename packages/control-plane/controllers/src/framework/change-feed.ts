/**
 * Feeds a controller's work queue from the caches: with each change as it arrives, and with a resync of all cached
 * objects when a leadership term begins or a cache has been relisted.
 *
 * A resync of a large cluster takes many seconds, and nearly all of its reconciles find nothing to do. So it queues a
 * few keys in each iteration of the event loop, and changes that arrive meanwhile are not held up. It begins with the
 * objects that changed most recently, because those include the ones that changed while no controller was running.
 */
import { type KubeObject, pods } from '@flotilla/api';
import type { ResourceType, WorkQueue } from '@flotilla/api-client';
import { yieldToEventLoop } from '@flotilla/base';
import { type Caches, qualifiedResourceName } from '../caches/caches.ts';
import type { Change, Concerns, ControllerContext } from './controller.ts';

interface ChangeFeed {
  readonly enqueueOn: ControllerContext['enqueueOn'];
  /**
   * Starts the first resync, which queues the keys for all cached objects. Call it after the last `enqueueOn`.
   * @param onFailure is called with the error if a function that the controller passed to `enqueueOn` throws during a
   *   resync
   */
  start(onFailure: (error: unknown) => void): void;
  /** Removes the handlers from the caches, and stops all resyncs. */
  close(): void;
}

/** For each object in a cache, the work queue keys that the object maps to. */
type KeysByObject = Iterable<Iterable<string>>;

/** A resync yields to the event loop when it has queued this many keys, or has looked at this many objects. */
const sliceLimits = { keys: 64, objects: 1000 };

export function createChangeFeed(caches: Caches, queue: WorkQueue): ChangeFeed {
  const removers: (() => void)[] = [];
  const replays: ((change: Change) => KeysByObject)[] = [];
  const existing: KeysByObject[] = [];
  let fail: (error: unknown) => void;
  let isClosed = false;

  const resync = async (sources: readonly KeysByObject[]): Promise<void> => {
    const queued = new Set<string>();
    let slice = { keys: 0, objects: 0 };
    for (const source of sources) {
      for (const keys of source) {
        for (const key of keys) {
          if (queued.has(key)) continue;
          queued.add(key);
          queue.addToBacklog(key);
          slice.keys++;
        }
        if (++slice.objects < sliceLimits.objects && slice.keys < sliceLimits.keys) continue;
        await yieldToEventLoop();
        if (isClosed) return;
        slice = { keys: 0, objects: 0 };
      }
    }
  };
  // After a relist, all cached objects are queued again. A pod may have been created and deleted while the watch was
  // disconnected, and no event would then queue its owner.
  const relisted = (): void => void resync(replays.map((replay) => replay('updated'))).catch(fail);

  return {
    enqueueOn(type, concerns, { matters, isNewWork, delayMsOf } = {}) {
      const enqueue = (object: Parameters<typeof concerns>[0], change: Change): void => {
        for (const key of concerns(object, change)) {
          if (isNewWork?.(object)) queue.addToBacklog(key);
          else queue.addAfter(key, delayMsOf?.(key) ?? 0);
        }
      };
      const replay = (change: Change): KeysByObject => replayCache(caches, type, { concerns, change, isNewWork });
      replays.push(replay);
      existing.push(replay('added'));
      // While a handler is being registered, `onChange` reports each cached object as added. Those events are ignored,
      // because the first resync queues the keys for all cached objects anyway.
      let isRegistered = false;
      const remove = caches.of(type).onChange({
        added(object) {
          if (isRegistered) enqueue(object, 'added');
        },
        updated(old, object) {
          if (matters?.(old, object) === false) return;
          enqueue(old, 'outdated');
          enqueue(object, 'updated');
        },
        deleted: (object) => enqueue(object, 'deleted'),
        relisted,
      });
      isRegistered = true;
      removers.push(remove);
    },
    start(onFailure) {
      fail = onFailure;
      resync(existing.splice(0)).catch(fail);
    },
    close() {
      isClosed = true;
      for (const remove of removers) remove();
    },
  };
}

interface Replay<T extends KubeObject> {
  readonly concerns: Concerns<T>;
  readonly change: Change;
  readonly isNewWork: ((object: T) => boolean) | undefined;
}

/**
 * Maps the cached objects of a resource to work queue keys with `concerns`. Pods are mapped lazily, as the result is
 * iterated, because there are so many. All other objects are mapped immediately, because some controllers collect state
 * in `concerns`, such as the pod CIDRs of the nodes.
 */
function replayCache<T extends KubeObject>(
  caches: Caches,
  type: ResourceType<T>,
  { concerns, change, isNewWork }: Replay<T>,
): KeysByObject {
  const cache = caches.of(type);
  function* visitLazily(): KeysByObject {
    for (const object of cache.list()) yield concerns(object, change);
  }
  if (qualifiedResourceName(type) === qualifiedResourceName(pods)) return visitLazily();
  // Keys with a higher rank are queued first. Objects on which work has not started yet all get the highest rank, so
  // they stay in the order of the cache.
  const rankOf = (object: T): number => (isNewWork?.(object) ? Number.MAX_SAFE_INTEGER : caches.lastActivityOf(object));
  // Each key is stored once, with its highest rank (queueing priority), because thousands of objects may all map to the
  // same thousands of keys.
  const ranks = new Map<string, number>();
  for (const object of cache.list()) {
    const rank = rankOf(object);
    for (const key of concerns(object, change)) ranks.set(key, Math.max(rank, ranks.get(key) ?? 0));
  }
  const ranked = [...ranks];
  // Sorting is needed only if there are too many keys to queue in one iteration of the event loop.
  if (ranked.length > sliceLimits.keys) ranked.sort(([, a], [, b]) => b - a);
  return ranked.map(([key]) => [key]);
}
