/**
 * The parent's side of deploying, for one term of the leader. Namespaces share it fairly: each has one pass running at most, so any
 * number of Subscriptions delays only those beside them. However often a child reports, it causes a few passes a second.
 */
import { once } from 'node:events';
import { type KubeObject, deepEqual } from '@flotilla/api';
import {
  type Informer,
  type Reconcile,
  createEventRecorder,
  createWorkQueue,
  isLeaderFenced,
  keyOf,
  nameOfKey,
  runWorkers,
} from '@flotilla/api-client';
import { type Clock, type Logger, createTaskGroup, sleep } from '@flotilla/base';
import type { ManagedCluster } from '../../clusters/kinds.ts';
import { type Feed, feedId, feedOf } from '../kinds/feed.ts';
import { createCaches, ownersOf } from './caches.ts';
import { type HubDependencies, subscriptionReconciler } from './reconcile.ts';

export interface AppsHubOptions extends Pick<HubDependencies, 'client' | 'clusters' | 'clock'> {
  readonly logger: Logger;
  readonly signal: AbortSignal;
}

/** Lets the other caches catch up, so that an override that was written before a template is seen with it. */
const changeDelayMs = 20;
const reportDelayMs = 250;
/** A pass takes time in proportion to the releases of its Subscription, so large ones take reports in less often. */
const reportDelayPerReleaseMs = 0.2;

/** Runs until the signal is aborted. The caller starts `clusters`. */
export async function runAppsHub({ client, clusters, clock, logger, signal }: AppsHubOptions): Promise<void> {
  const group = createTaskGroup();
  const caches = createCaches(client, { clock, logger });
  const recorder = createEventRecorder({ client, component: 'multicluster-hub', clock, logger });
  const queue = createWorkQueue({ clock, backoff: { initialMs: 100, maxMs: 30_000 } });
  const reconcile = onePerNamespace(subscriptionReconciler({ client, caches, clusters, recorder, clock }), clock);

  const enqueue = (subscription: KubeObject): void => queue.addAfter(keyOf(subscription), changeDelayMs);
  const enqueueFeed = (feed: Feed): void => caches.subscriptions.byIndex('feed', feedId(feed)).forEach(enqueue);
  const enqueueOwner = (object: KubeObject): void => {
    for (const key of ownersOf(object)) {
      const releases = clusters.size * (caches.subscriptions.get(key)?.spec.feeds.length ?? 0);
      queue.addAfter(key, reportDelayMs + releases * reportDelayPerReleaseMs);
    }
  };
  follow(caches.subscriptions, enqueue, ({ metadata }) => metadata.generation);
  follow(caches.manifests, ({ template }) => enqueueFeed(feedOf(template)));
  follow(caches.charts, (chart) => enqueueFeed(feedOf(chart)));
  follow(caches.globalizations, ({ spec }) => enqueueFeed(spec.feed));
  follow(caches.localizations, (localization) => {
    if (clusters.byIndex('namespace', localization.metadata.namespace ?? '').length > 0)
      enqueueFeed(localization.spec.feed);
  });
  follow(caches.bases, enqueueOwner);
  follow(caches.descriptions, enqueueOwner);
  follow(caches.helmReleases, enqueueOwner);
  const unfollow = follow<ManagedCluster>(
    clusters,
    () => caches.subscriptions.list().forEach(enqueue),
    ({ metadata, spec }) => [metadata.labels, metadata.deletionTimestamp, spec],
  );

  try {
    for (const informer of Object.values(caches)) informer.start(group);
    group.run('subscriptions', async (stop) => {
      await Promise.all([clusters, ...Object.values(caches)].map((informer) => informer.waitForSync(stop)));
      await runWorkers(queue, { workers: Infinity, reconcile, signal: stop, logger });
    });
    if (!signal.aborted) await Promise.race([group.stopped, once(signal, 'abort')]);
  } catch (error) {
    // The elector ends the term on a lost fence, and must see it unwrapped.
    throw error instanceof Error && isLeaderFenced(error.cause) ? error.cause : error;
  } finally {
    unfollow();
    await group.close();
    for (const part of [queue, recorder]) part.close();
  }
}

/** Calls `changed` with the old and the new object, if they differ in what `matters`. */
function follow<T extends KubeObject>(
  informer: Informer<T>,
  changed: (object: T) => void,
  matters?: (object: T) => unknown,
): () => void {
  return informer.onChange({
    added: changed,
    deleted: changed,
    updated(old, object) {
      if (!matters || !deepEqual(matters(old), matters(object))) [old, object].forEach((one) => changed(one));
    },
  });
}

function onePerNamespace(reconcile: Reconcile, clock: Clock): Reconcile {
  const latest = new Map<string | undefined, ReturnType<Reconcile>>();
  return (key, signal) => {
    const { namespace } = nameOfKey(key);
    const previous = latest.get(namespace);
    // A pass that writes nothing never yields, so a long line of them would block the event loop.
    const turn = previous ? Promise.allSettled([previous]).then(() => sleep(clock, 0, signal)) : Promise.resolve();
    const pass = turn.then(() => (signal.aborted ? undefined : reconcile(key, signal)));
    latest.set(namespace, pass);
    return pass.finally(() => latest.get(namespace) === pass && latest.delete(namespace));
  };
}
