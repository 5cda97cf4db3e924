/**
 * This file sets up the hub, the controller in the parent cluster that deploys Subscriptions, for one leadership term.
 * For fairness, each namespace runs at most one reconcile pass at a time, so a namespace with many Subscriptions delays
 * only itself. A child's status reports trigger at most a few passes per second, no matter how often the child reports.
 */
import { type KubeObject, deepEqual } from '@flotilla/api';
import { type Informer, type Reconcile, keyOf, nameOfKey } from '@flotilla/api-client';
import type { ControllerTerm } from '@flotilla/api-client/controller';
import { type Clock, sleep } from '@flotilla/base';
import type { ManagedCluster } from '../../clusters/kinds.ts';
import { type Feed, feedId, toFeed } from '../kinds/feed.ts';
import { createCaches, subscriptionKeysOf } from './caches.ts';
import { subscriptionReconciler } from './reconcile.ts';

/**
 * The delay between a change and the reconcile pass. It lets the other informers catch up, so that a pass that sees a
 * template also sees the overrides that were written before it.
 */
const changeDelayMs = 20;
const reportDelayMs = 250;
/**
 * After a child cluster reports a status, the Subscription's next reconcile is delayed by `reportDelayMs`, plus this
 * much for each of its releases (Descriptions and HelmReleases). The cost of a reconcile is proportional to the number
 * of releases, so large Subscriptions process reports less often.
 */
const reportDelayPerReleaseMs = 0.2;

export function setUpAppsHub(term: ControllerTerm, clusters: Informer<ManagedCluster>): void {
  const { client, recorder, clock } = term;
  const caches = createCaches(term);
  const priorityOf = (key: string): number => caches.subscriptions.get(key)?.spec.priority ?? 0;
  const reconcile = onePerNamespace(subscriptionReconciler({ client, caches, clusters, recorder, clock }), {
    clock,
    priorityOf,
  });
  const backoff = { initialMs: 100, maxMs: 30_000 };
  const queue = term.queue({ name: 'subscriptions', workers: Infinity, reconcile, backoff });

  const enqueue = (subscription: KubeObject): void => queue.addAfter(keyOf(subscription), changeDelayMs);
  const enqueueFeed = (feed: Feed): void => caches.subscriptions.byIndex('feed', feedId(feed)).forEach(enqueue);
  const enqueueOwner = (object: KubeObject): void => {
    for (const key of subscriptionKeysOf(object)) {
      const releases = clusters.size * (caches.subscriptions.get(key)?.spec.feeds.length ?? 0);
      queue.addAfter(key, reportDelayMs + releases * reportDelayPerReleaseMs);
    }
  };
  follow(caches.subscriptions, enqueue, ({ metadata }) => metadata.generation);
  follow(caches.manifests, ({ template }) => enqueueFeed(toFeed(template)));
  follow(caches.charts, (chart) => enqueueFeed(toFeed(chart)));
  follow(caches.globalizations, ({ spec }) => enqueueFeed(spec.feed));
  follow(caches.localizations, (localization) => {
    if (clusters.byIndex('namespace', localization.metadata.namespace ?? '').length > 0)
      enqueueFeed(localization.spec.feed);
  });
  follow(caches.bases, enqueueOwner);
  follow(caches.descriptions, enqueueOwner);
  follow(caches.helmReleases, enqueueOwner);
  follow<ManagedCluster>(
    clusters,
    () => caches.subscriptions.list().forEach(enqueue),
    ({ metadata, spec }) => [metadata.labels, metadata.deletionTimestamp, spec],
  );
}

/**
 * Calls `changed` for each added or deleted object, and with both the old and the new version of an updated object. If
 * `matters` is given, an update is ignored unless the result of `matters` has changed.
 */
function follow<T extends KubeObject>(
  informer: Informer<T>,
  changed: (object: T) => void,
  matters?: (object: T) => unknown,
): void {
  informer.onChange({
    added: changed,
    deleted: changed,
    updated(old, object) {
      if (!matters || !deepEqual(matters(old), matters(object))) [old, object].forEach((one) => changed(one));
    },
  });
}

/**
 * Wraps `reconcile` so that only one pass runs at a time in each namespace. The waiting pass with the highest priority
 * runs next, and passes of equal priority run in order of arrival.
 */
function onePerNamespace(
  reconcile: Reconcile,
  { clock, priorityOf }: { readonly clock: Clock; readonly priorityOf: (key: string) => number },
): Reconcile {
  /**
   * The queue of waiting reconcile passes for each namespace. A namespace has an entry, possibly empty, for as long as
   * one of its passes is running or about to start.
   */
  const lines = new Map<string | undefined, { readonly priority: number; readonly start: () => void }[]>();
  const startNext = async (namespace: string | undefined, signal: AbortSignal): Promise<void> => {
    if (lines.get(namespace)?.length === 0) return void lines.delete(namespace);
    // This sleep lets all reconcile passes that became due together enter the queue before one is chosen. It also
    // yields to the event loop, which a pass without writes would never do.
    await sleep(clock, 0, signal);
    lines.get(namespace)?.shift()?.start();
  };
  return async (key, signal) => {
    const [{ namespace }, priority] = [nameOfKey(key), priorityOf(key)];
    const isIdle = !lines.has(namespace);
    const line = lines.get(namespace) ?? [];
    lines.set(namespace, line);
    const place = line.findLastIndex((other) => other.priority >= priority) + 1;
    const started = new Promise<void>((start) => line.splice(place, 0, { priority, start }));
    if (isIdle) await startNext(namespace, signal);
    await started;
    try {
      return signal.aborted ? undefined : await reconcile(key, signal);
    } finally {
      void startNext(namespace, signal);
    }
  };
}
