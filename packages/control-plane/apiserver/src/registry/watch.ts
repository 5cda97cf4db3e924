/**
 * Opens watches on the watch cache. It determines each watch's start revision, sends its bookmarks, and ends it on
 * timeout.
 */
import { type Clock } from '@flotilla/base';
import { type Target, expired, groupResourceOf } from '@flotilla/api';
import type { KindCache } from '../cache/kind-cache.ts';
import type { WatchOutput, Watcher } from '../cache/watcher.ts';
import type { Freshness } from '../cache/freshness.ts';
import { type WatchOptions, checkWatchOptions, parseResourceVersion } from './read-options.ts';
import { type RequestContext } from './request.ts';
import { collectionPrefix } from '../store/keys.ts';
import { parseSelection } from './selection.ts';
import { selectedOutputs, servedOutputs } from '../cache/served-versions.ts';
import type { StandingWatches } from './standing-watches.ts';
import { electionIdentity } from '../request/user.ts';

export interface WatchSources {
  readonly cache: KindCache;
  readonly freshness: Freshness;
  readonly standing: StandingWatches;
  readonly clock: Clock;
  /** Returns a random number in [0, 1). */
  readonly random: () => number;
}

/**
 * If a client sets no timeout, its watch gets a random timeout between this value and twice this value, so that watches
 * do not all end at once.
 */
const minTimeoutSeconds = 1_800;
/** Maximum timeout of a watch. A much longer timeout would overflow a timer, and clients simply start a new watch. */
const maxTimeoutSeconds = 86_400;
const bookmarkEveryMs = 60_000;
/** How long before a watch's timeout its final bookmark is sent. */
const bookmarkBeforeEndMs = 2_000;

/**
 * Opens a watch. Errors are thrown before the stream starts. Iterating over the result throws only if a conversion
 * webhook fails.
 * @throws ApiError Expired if the resourceVersion is too old for both the event window and the store's history.
 */
export async function watchObjects(
  sources: WatchSources,
  target: Target,
  options: WatchOptions,
  context: RequestContext,
): Promise<AsyncIterable<readonly WatchOutput[]>> {
  checkWatchOptions(options);
  const { selects, selectsConverted, name, nodeName, labels } = parseSelection(
    target.kind,
    options.labelSelector,
    options.fieldSelector,
  );
  const revision = parseResourceVersion(options.resourceVersion);
  const { cache, freshness } = sources;
  const fromPresent = revision === undefined || revision === 0 || options.sendInitialEvents === true;

  if (!fromPresent) await cache.ready();
  else if (revision === undefined) await freshness.mustBeNewest(cache, groupResourceOf(target), context.signal);
  else if (revision > 0) await freshness.notOlderThan(cache, revision, context.signal);
  else await cache.ready();

  const after = fromPresent ? undefined : revision;
  if (after !== undefined) await cache.reachBack(after);
  if (after !== undefined && after < cache.windowStart) {
    throw expired(`too old resource version: ${after} (${cache.windowStart})`);
  }
  if (options.skipsUnreadable !== true) cache.checkReadable(collectionPrefix(target), name);
  // With `sendInitialEvents=false`, a watch from the current state skips the existing objects and starts after the
  // cache's current revision.
  const start = options.sendInitialEvents === false && fromPresent ? cache.revision : after;
  const watcher = cache.watch({
    prefix: collectionPrefix(target),
    selects,
    name,
    nodeName,
    labels,
    disconnect: context.disconnect,
    ...(start !== undefined && { after: start }),
    markInitialEnd: options.sendInitialEvents === true && options.allowWatchBookmarks,
  });
  limit(sources, watcher, options, context);
  if (selectsConverted) return selectedOutputs(target.kind, watcher, selectsConverted);
  return target.kind.conversion ? servedOutputs(target.kind, watcher) : watcher;
}

/** Schedules the watcher's bookmarks, and ends the watcher when it times out or its client disconnects. */
function limit(
  { cache, standing, clock, random }: WatchSources,
  watcher: Watcher,
  { timeoutSeconds, allowWatchBookmarks, bookmarksAtOnce = false }: WatchOptions,
  { signal, ...requester }: RequestContext,
): void {
  const asked = timeoutSeconds > 0 ? timeoutSeconds : minTimeoutSeconds * (1 + random());
  const seconds = Math.min(asked, maxTimeoutSeconds);
  const bookmark = (): void => watcher.bookmark(cache.revision);
  const end = (): void => watcher.end();
  const close = (): void => watcher.close();
  const timers = [clock.after(seconds * 1_000, end)];
  if (allowWatchBookmarks) {
    if (bookmarksAtOnce) {
      bookmark();
      watcher.onEnd(standing.add(electionIdentity(requester), bookmark));
    }
    timers.push(clock.every(bookmarkEveryMs, bookmark));
    timers.push(clock.after(Math.max(0, seconds * 1_000 - bookmarkBeforeEndMs), bookmark));
  }
  watcher.onEnd(() => {
    for (const timer of timers) timer.cancel();
  });
  // A watcher that has ended still holds its queue, so this listener stays until the reader has finished.
  watcher.onClose(() => signal.removeEventListener('abort', close));
  signal.addEventListener('abort', close, { once: true });
  if (signal.aborted) close();
}
