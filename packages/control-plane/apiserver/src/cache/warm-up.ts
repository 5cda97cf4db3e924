/**
 * Loads watch caches before their first use. When another API server dies, its clients resume their watches on this
 * server. If a cache were only loaded then, its event window would begin after the clients' resourceVersions, so they
 * would all have to list their objects again. With 150,000 pods, that stopped the controllers for more than a minute.
 */
import { type Resource, builtinKinds, events, pods, servesVerb } from '@flotilla/api';
import { type Clock, type Logger, sleep } from '@flotilla/base';
import type { KindCaches } from './kind-caches.ts';

interface Dependencies {
  readonly caches: KindCaches;
  readonly clock: Clock;
  readonly logger: Logger;
}

/**
 * Returns the built-in resources that can be watched. Events are left out, as in kube-apiserver, because they are
 * numerous and the control plane does not depend on them.
 */
function listWatchedResources(): ReadonlySet<Resource> {
  const resources = builtinKinds.kinds.filter((kind) => servesVerb(kind, '', 'watch')).map(({ resource }) => resource);
  return new Set(resources.filter(({ storagePrefix }) => storagePrefix !== events.resource.storagePrefix));
}

/**
 * Loads the cache of pods at once, because it takes the longest, and then the caches of the other built-in resources,
 * one at a time. A load that fails, for example during an outage of the store, is repeated until it succeeds.
 * @param othersAfterMs the pause before the other caches are loaded. If it is undefined, they load on their first use.
 */
export async function warmUpCaches(
  { caches, clock, logger }: Dependencies,
  othersAfterMs: number | undefined,
  signal: AbortSignal,
): Promise<void> {
  await caches.of(pods.resource).loadWithRetries(signal);
  if (othersAfterMs === undefined) return;
  await sleep(clock, othersAfterMs, signal);
  for (const resource of listWatchedResources()) {
    if (signal.aborted) return;
    await caches.of(resource).loadWithRetries(signal);
  }
  if (!signal.aborted) logger.info('finished warming up the watch caches');
}
