/**
 * The parent's side of deploying, for one term of the leader. Namespaces share it fairly: each has one pass running at most, so any
 * number of Subscriptions delays only those beside them. However often a child reports, it causes a few passes a second.
 */
import { type KubeObject, deepEqual } from '@flotilla/api';
import { type Informer, type Reconcile, keyOf, nameOfKey } from '@flotilla/api-client';
import type { ControllerTerm } from '@flotilla/api-client/controller';
import { type Clock, sleep } from '@flotilla/base';
import type { ManagedCluster } from '../../clusters/kinds.ts';
import { type Feed, feedId, toFeed } from '../kinds/feed.ts';
import { createCaches, subscriptionKeysOf } from './caches.ts';
import { subscriptionReconciler } from './reconcile.ts';

/** Lets the other caches catch up, so that an override that was written before a template is seen with it. */
const changeDelayMs = 20;
const reportDelayMs = 250;
/** A pass takes time in proportion to the releases of its Subscription, so large ones take reports in less often. */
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

/** Calls `changed` with the old and the new object, if they differ in what `matters`. */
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

/** Runs one pass at a time in each namespace. The waiting pass with the highest priority is next; among equals, the oldest. */
function onePerNamespace(
  reconcile: Reconcile,
  { clock, priorityOf }: { readonly clock: Clock; readonly priorityOf: (key: string) => number },
): Reconcile {
  /** A namespace has a line, which may be empty, as long as one of its passes runs or is about to. */
  const lines = new Map<string | undefined, { readonly priority: number; readonly start: () => void }[]>();
  const startNext = async (namespace: string | undefined, signal: AbortSignal): Promise<void> => {
    if (lines.get(namespace)?.length === 0) return void lines.delete(namespace);
    // Passes that are due together join the line meanwhile. And a pass that writes nothing never yields to the event loop.
    await sleep(clock, 0, signal);
    lines.get(namespace)?.shift()?.start();
  };
  return async (key, signal) => {
    const [{ namespace }, priority] = [nameOfKey(key), priorityOf(key)];
    const isIdle = !lines.has(namespace);
    const line = lines.get(namespace) ?? [];
    lines.set(namespace, line);
    const place = line.findLastIndex((other) => other.priority >= priority) + 1;
    const turn = new Promise<void>((start) => line.splice(place, 0, { priority, start }));
    if (isIdle) await startNext(namespace, signal);
    await turn;
    try {
      return signal.aborted ? undefined : await reconcile(key, signal);
    } finally {
      void startNext(namespace, signal);
    }
  };
}
