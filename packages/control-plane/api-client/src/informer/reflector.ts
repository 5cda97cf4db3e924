/**
 * The reflector, which keeps a sink (an informer's cache) in sync with a collection by listing and then watching it.
 *
 * - Lists are linearizable (they have no resourceVersion), so a cache never goes back in time, even for a new leader or
 *   after a failover. A long list is read in pages or as a stream, so only the transformed objects accumulate in
 *   memory.
 * - A watch that ends or breaks is resumed from the last resourceVersion seen. Bookmarks keep that version current
 *   while the collection is idle. If the server reports the version as expired (410) or too large, the reflector
 *   relists.
 * - Failures back off from 0.8 to 30 s. A watch that ends within a second without an event is treated as a failure.
 * - `catchUp` advances the version of an idle collection by starting a new watch, because Flotilla's gRPC API
 *   immediately sends a bookmark on a new watch. The reflector relists only if that bookmark is missing or too old.
 */
import { setMaxListeners } from 'node:events';
import type { KubeObject } from '@flotilla/api';
import { type Clock, type Randomness, AssertionFailure, createBackoff, errorMessageOf, sleep } from '@flotilla/base';
import type { LogSink } from '../log-sink.ts';
import type { InNamespace, ResourceClient } from '../client/client.ts';
import { isExpired, isResourceVersionTooLarge } from '../transport/errors.ts';
import type { ObjectList, ReadHints, Selectors, WatchEvent } from '../transport/transport.ts';

export interface ReflectorSink<T extends KubeObject> {
  /** Replaces the contents of the sink with the result of a full list. */
  replace(list: ObjectList<T>): void;
  /** Applies one watch event, which is either a change or a bookmark. */
  apply(event: WatchEvent<T>): void;
  /** Returns the number of objects that the sink holds. */
  size(): number;
}

export interface ReflectorOptions<T extends KubeObject> extends Selectors, InNamespace {
  readonly resource: ResourceClient<T>;
  /** Transforms each object before it is passed to the sink. */
  readonly transform: (object: T) => T;
  readonly hints?: ReadHints | undefined;
  readonly sink: ReflectorSink<T>;
  readonly onFailure?: ((error: unknown) => void) | undefined;
  readonly isCollectionGone?: ((error: unknown, signal: AbortSignal) => Promise<boolean>) | undefined;
  readonly clock: Clock;
  readonly randomness: Randomness;
  readonly logger: LogSink;
}

export interface Reflector {
  /** Runs until the signal is aborted. Rejects only for a bug, such as a handler that threw. */
  run(signal: AbortSignal): Promise<void>;
  /**
   * Makes the reflector advance the sink to this store revision now, without waiting for the next change or for a
   * backoff to end.
   */
  catchUp(revision: number): void;
}

/** A watch that lasts at least this long is considered successful, even if it delivered no events. */
const shortWatchMs = 1000;
/** How long a new watch may take to reach the revision that `catchUp` requested. After that, the reflector relists. */
const catchUpMs = 1000;
/**
 * Milliseconds that are added for each cached object to `catchUpMs`, the time that a new watch gets to catch up before
 * the reflector relists. Relisting 150,000 pods takes about 30 s, so waiting for a slow watch is still faster.
 */
const catchUpMsPerObject = 0.2;
/** The number of objects in one page of a list, the same as in client-go. */
const pageSize = 500;
/** The interval at which a collection that is gone is listed again. */
const goneRelistMs = 5000;

// oxlint-disable-next-line max-lines-per-function -- one list-and-watch loop
export function createReflector<T extends KubeObject>(options: ReflectorOptions<T>): Reflector {
  const { resource, transform, sink, clock, randomness, logger, namespace, labelSelector, fieldSelector } = options;
  const scope = {
    namespace,
    labelSelector,
    fieldSelector,
    hints: { ...options.hints, wantsAllPages: true, resumesWatch: true },
  };
  const backoff = createBackoff({ initialMs: 800, maxMs: 30_000 }, randomness);
  const sinkFailures = new WeakSet<Error>();
  let interruption = new AbortController();
  let version: string | undefined;
  let isListing = false;
  /** True from the failure for which `isCollectionGone` emptied the sink until the next successful list. */
  let isGone = false;
  /** The store revision that `catchUp` has requested, or 0 if there is no such request. */
  let wanted = 0;

  const relistIfBehind = (): void => {
    if (wanted === 0 || version === undefined) return;
    const isBehind = Number(version) < wanted;
    wanted = 0;
    if (!isBehind) return;
    version = undefined;
    interruption.abort();
  };

  /**
   * Runs a call to the sink or the transform, and marks any error from it as a bug, so that the error is not mistaken
   * for a lost connection.
   */
  const guarded = <R>(work: () => R): R => {
    try {
      return work();
    } catch (error) {
      const failure = error instanceof Error ? error : new AssertionFailure(errorMessageOf(error));
      sinkFailures.add(failure);
      throw failure;
    }
  };

  const kept = (item: KubeObject): T => guarded(() => transform(item as T));

  const listAll = async (signal: AbortSignal): Promise<ObjectList<T>> => {
    const request = { ...scope, keep: kept, signal };
    const pages = [await resource.list({ ...request, limit: pageSize })];
    try {
      for (let token = pages[0]?.continue; token; token = pages.at(-1)?.continue)
        pages.push(await resource.list({ ...request, limit: pageSize, continue: token }));
    } catch (error) {
      // The continue token expired because the store was compacted between two pages. That could happen again, so list
      // everything in one request.
      if (isExpired(error)) return await resource.list(request);
      throw error;
    }
    return {
      resourceVersion: pages[0]?.resourceVersion ?? '',
      continue: '',
      items: pages.flatMap(({ items }) => items),
    };
  };

  const listOnce = async (signal: AbortSignal): Promise<void> => {
    isListing = true;
    const list = await listAll(signal).finally(() => (isListing = false));
    if (signal.aborted) return;
    guarded(() => sink.replace(list));
    [isGone, version] = [false, list.resourceVersion];
  };

  const watchOnce = async (signal: AbortSignal): Promise<void> => {
    const startedMs = clock.monotonicMs();
    const limits = { allowWatchBookmarks: true, timeoutSeconds: 300 + Math.floor(300 * randomness.next()) };
    let worked = false;
    let failure: unknown = new Error('the server ended the watch');
    const patienceMs = catchUpMs + Math.floor(catchUpMsPerObject * sink.size());
    const retry = wanted === 0 ? undefined : clock.after(patienceMs, relistIfBehind);
    try {
      for await (const event of resource.watch({ ...scope, ...limits, resourceVersion: version, signal })) {
        if (signal.aborted) return;
        worked ||= event.type !== 'BOOKMARK';
        guarded(() => sink.apply(event.type === 'BOOKMARK' ? event : { type: event.type, object: kept(event.object) }));
        version = event.object.metadata.resourceVersion;
        if (event.type === 'BOOKMARK') relistIfBehind();
      }
    } catch (error) {
      if (isSinkFailure(error) || isVersionLost(error)) throw error;
      failure = error;
    } finally {
      retry?.cancel();
    }
    if (!worked && clock.monotonicMs() - startedMs < shortWatchMs) throw failure;
    backoff.reset();
    if (!signal.aborted)
      logger.debug('resuming the watch', { resource: resource.type.plural, reason: errorMessageOf(failure) });
  };

  const waitAsEmpty = async (signal: AbortSignal): Promise<void> => {
    if (!isGone) sink.replace({ items: [], resourceVersion: '0', continue: '' });
    [isGone, version] = [true, undefined];
    await sleep(clock, goneRelistMs, signal);
  };

  const isSinkFailure = (error: unknown): boolean => error instanceof Error && sinkFailures.has(error);

  return {
    async run(signal) {
      // Remove the listener limit, because all informers of a process share one abort signal.
      setMaxListeners(0, signal);
      signal.addEventListener('abort', () => interruption.abort(), { once: true });
      while (!signal.aborted) {
        if (interruption.signal.aborted) interruption = new AbortController();
        const either = interruption.signal;
        try {
          if (version === undefined) await listOnce(either);
          else await watchOnce(either);
        } catch (error) {
          if (isSinkFailure(error)) throw error;
          if (options.isCollectionGone && (await options.isCollectionGone(error, either))) {
            await waitAsEmpty(either);
            continue;
          }
          if (either.aborted) continue;
          const delayMs = backoff.nextMs();
          const fields = {
            resource: resource.type.plural,
            reason: errorMessageOf(error),
            delayMs: Math.round(delayMs),
          };
          logger.warn(version === undefined ? 'list failed' : 'watch failed', fields);
          options.onFailure?.(error);
          if (isVersionLost(error)) version = undefined;
          // oxlint-disable-next-line mechanisms/no-sleep-loop -- `catchUp` resets the backoff and ends the pause
          await sleep(clock, delayMs, either);
        }
      }
    },
    catchUp(revision) {
      wanted = Math.max(wanted, revision);
      backoff.reset();
      // A running list is not interrupted, because a new watch starts after the list anyway.
      if (!isListing) interruption.abort();
    },
  };
}

/** Returns true if the server rejected the resourceVersion as expired or too large, which requires a relist. */
function isVersionLost(error: unknown): boolean {
  return isExpired(error) || isResourceVersionTooLarge(error);
}
