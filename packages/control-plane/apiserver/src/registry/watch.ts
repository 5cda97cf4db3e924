/** Watches: where one starts, its bookmarks, and its end. */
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
  /** A number in [0, 1). */
  readonly random: () => number;
}

/** The duration of a watch whose client names none is drawn between this and twice this, so that watches don't all end at once. */
const minTimeoutSeconds = 1_800;
/** A longer one would overflow a timer; clients watch again. */
const maxTimeoutSeconds = 86_400;
const bookmarkEveryMs = 60_000;
/** A last bookmark leaves this long before the end. */
const bookmarkBeforeEndMs = 2_000;

/**
 * Opens a watch. What it throws comes before the stream; iterating the result throws only when a conversion webhook fails.
 * @throws ApiError Expired for a version that neither the window nor the store's history reaches back to.
 */
export async function watchObjects(
  sources: WatchSources,
  target: Target,
  options: WatchOptions,
  context: RequestContext,
): Promise<AsyncIterable<readonly WatchOutput[]>> {
  checkWatchOptions(options);
  const { selects, selectsConverted, name, nodeName } = parseSelection(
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
  // Without initial events a stream that starts with the present state still starts after it.
  const start = options.sendInitialEvents === false && fromPresent ? cache.revision : after;
  const watcher = cache.watch({
    prefix: collectionPrefix(target),
    selects,
    name,
    nodeName,
    ...(start !== undefined && { after: start }),
    markInitialEnd: options.sendInitialEvents === true && options.allowWatchBookmarks,
  });
  limit(sources, watcher, options, context);
  if (selectsConverted) return selectedOutputs(target.kind, watcher, selectsConverted);
  return target.kind.conversion ? servedOutputs(target.kind, watcher) : watcher;
}

/** Gives the watcher its bookmarks, and ends it when its time is over or its client has gone. */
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
    signal.removeEventListener('abort', end);
  });
  signal.addEventListener('abort', end, { once: true });
  if (signal.aborted) end();
}
