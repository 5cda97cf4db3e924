/**
 * This file implements one reconcile pass for a Subscription. The pass assigns the Subscription's objects to clusters,
 * writes each cluster's scheduling decision (a Base) and its Descriptions and HelmReleases to that cluster's namespace,
 * and aggregates the status. A failure for one cluster does not block the other clusters.
 */
import { type KubeObject, type Secret, deepEqual, secrets } from '@flotilla/api';
import {
  type ApiClient,
  type EventRecorder,
  type Informer,
  type Requeue,
  isLeaderFenced,
  nameKey,
  parseResourceVersion,
  unlessNotFound,
} from '@flotilla/api-client';
import { type Clock, errorMessageOf } from '@flotilla/base';
import type { ManagedCluster } from '../../clusters/kinds.ts';
import { type Feed, feedId, feedText, isChart } from '../kinds/feed.ts';
import { type HelmChart, type Subscription, type Workload, subscriptions } from '../kinds/objects.ts';
import { sum } from '../plan/divide.ts';
import { countRoundedUp } from '../plan/remainder-rotation.ts';
import { type SitePlan, heldBack, lastRolloutStep, planSite } from '../plan/rollout.ts';
import { type Problem, type Site, predictionTimeoutMs, scheduleSubscription } from '../plan/schedule.ts';
import { subscriptionStatus } from '../plan/status.ts';
import { overBudget } from './budget.ts';
import { type Caches, type Source, contentFor, listSites, findFeedTemplate } from './caches.ts';
import { type Write, siteWriter } from './site-writer.ts';

export interface HubDependencies {
  readonly client: ApiClient;
  readonly caches: Caches;
  readonly clusters: Informer<ManagedCluster>;
  readonly recorder: EventRecorder;
  readonly clock: Clock;
}

/** The writes of one reconcile pass, grouped by cluster. */
type Work = readonly (readonly [Site, readonly Write[]])[];

const concurrentClusters = 32;
/**
 * The interval at which the hub rereads the pull secrets of charts. It polls because its role does not allow watching
 * Secrets.
 */
const pullSecretPeriodMs = 60_000;
const cacheWaitMs = 20;

export function subscriptionReconciler(dependencies: HubDependencies) {
  const { client, caches, clusters, clock } = dependencies;
  /**
   * The resourceVersion of the last write, by Subscription and kind. A pass waits until the caches have reached these
   * versions. With stale caches it would divide replicas twice, or advance a rollout too early.
   */
  const unseen = new Map<string, Map<string, number>>();
  /** The keys of deleted Subscriptions whose `preserveResourcesOnDeletion` may not be copied to their Bases yet. */
  const preserved = new Set<string>();
  caches.subscriptions.onChange({
    added: ({ metadata }) => preserved.delete(nameKey(metadata)),
    deleted: ({ metadata, spec }) => void (spec.preserveResourcesOnDeletion && preserved.add(nameKey(metadata))),
  });

  const write = (key: string, work: Work, signal: AbortSignal): Promise<readonly Problem[]> => {
    const onWritten = ({ kind, metadata }: KubeObject): void => {
      const revisions = unseen.get(key) ?? new Map<string, number>();
      unseen.set(
        key,
        revisions.set(kind, Math.max(revisions.get(kind) ?? 0, parseResourceVersion(metadata.resourceVersion))),
      );
    };
    return writeToSites(work, { onWritten, signal });
  };

  const remove = async (key: string, signal: AbortSignal): Promise<undefined> => {
    const writer = siteWriter(dependencies, key);
    const sites = listSites(caches, clusters, key).filter(({ base, releases }) => base || releases.size > 0);
    if (sites.length === 0) preserved.delete(key);
    const keepsWork = preserved.has(key) || sites.some(({ base }) => base?.preserveResourcesOnDeletion);
    const [failure] = await write(
      key,
      sites.map((site) => [site, writer.unbind(site, { keepsWork })]),
      signal,
    );
    if (failure) throw new Error(failure.message);
  };

  const deploy = async (key: string, subscription: Subscription, signal: AbortSignal): Promise<Requeue | undefined> => {
    const { spec } = subscription;
    const { sources, missing } = await readSources(dependencies, spec.feeds);
    const [sites, nowMs] = [listSites(caches, clusters, key), clock.wallMs()];
    const replicasOf = (feed: Feed) => replicasIn(sources.get(feedId(feed))?.template);
    const roundedUpElsewhere = ({ namespace, base }: Site) =>
      sum(caches.bases.byIndex('namespace', namespace).map((one) => countRoundedUp(one.spec))) - countRoundedUp(base);
    const { bindings, leaving, problems } = scheduleSubscription({
      spec,
      sites,
      replicasOf,
      roundedUpElsewhere,
      nowMs,
    });
    const contentOf = (feed: Feed, site: Site) => {
      const source = sources.get(feedId(feed));
      return source && contentFor(caches, source, site);
    };
    const plans = [...bindings].map(([site, base]) => planSite(spec, site, base, contentOf));
    const excess = overBudget(caches, subscription, plans);
    const held = heldBack(spec, plans);
    const writer = siteWriter(dependencies, key, 1 + Math.max(0, ...sites.map(lastRolloutStep)));
    const updatesOf = (plan: SitePlan) =>
      excess || held.has(plan) ? [] : [...writer.update(plan), ...writer.prune(plan)];
    const work = [
      ...plans.map((plan) => [plan.site, [...writer.steer(plan, { mayGrow: !excess }), ...updatesOf(plan)]] as const),
      ...[...leaving]
        .map(([site, base]) => planSite(spec, site, base, () => undefined))
        .map((plan) => [plan.site, [...writer.steer(plan, { mayGrow: false }), ...writer.prune(plan)]] as const),
      ...sites
        .filter((site) => !bindings.has(site) && !leaving.has(site))
        .map((site) => [site, writer.unbind(site, { keepsWork: false })] as const),
    ].filter(([, writes]) => writes.length > 0);
    const failures = await write(key, work, signal);
    // The status is not updated after writes, because the plans are now stale. The writes trigger another pass, which
    // aggregates the status.
    if (work.length > 0 && failures.length === 0) return undefined;

    const status = subscriptionStatus({
      subscription,
      plans,
      problems: [...missing, ...(excess ? [excess] : []), ...failures, ...problems],
      nowMs,
    });
    if (!deepEqual(status, subscription.status))
      await unlessNotFound(client.resource(subscriptions).updateStatus({ ...subscription, status }));
    if (failures[0]) throw new Error(failures[0].message);
    if (excess || problems.some(({ reason }) => reason === 'Unschedulable'))
      return { requeueAfterMs: predictionTimeoutMs };
    return spec.feeds.some(isChart) ? { requeueAfterMs: pullSecretPeriodMs } : undefined;
  };

  return async (key: string, signal: AbortSignal): Promise<Requeue | undefined> => {
    const revisions = unseen.get(key);
    if (Object.values(caches).some(({ type, revision }) => revision < (revisions?.get(type.kind) ?? 0)))
      return { requeueAfterMs: cacheWaitMs };
    unseen.delete(key);
    const subscription = caches.subscriptions.get(key);
    return subscription ? deploy(key, subscription, signal) : remove(key, signal);
  };
}

/**
 * Runs each cluster's writes in order, stopping at that cluster's first failure. Returns one problem for each cluster
 * that had a failure.
 * @throws ApiError LeaderFenced if this hub is no longer the leader
 * @throws the signal's reason if the signal is aborted
 */
async function writeToSites(
  work: Work,
  { onWritten, signal }: { readonly onWritten: (object: KubeObject) => void; readonly signal: AbortSignal },
): Promise<readonly Problem[]> {
  const failures = new Map<Site, unknown>();
  const writeAll = async (writes: readonly Write[]): Promise<void> => {
    for (const one of writes) {
      signal.throwIfAborted();
      const written = await one();
      if (written) onWritten(written);
    }
  };
  const remaining = work.values();
  await Promise.all(
    Array.from({ length: concurrentClusters }, async () => {
      for (const [site, writes] of remaining)
        await writeAll(writes).catch((error: unknown) => failures.set(site, error));
    }),
  );
  signal.throwIfAborted();
  for (const error of failures.values()) if (isLeaderFenced(error)) throw error;
  return work.flatMap(([site]) =>
    failures.has(site)
      ? [{ reason: 'Failed', message: `cluster ${site.name}: ${errorMessageOf(failures.get(site))}` }]
      : [],
  );
}

/**
 * Returns a template's replica count (default: 1), or undefined if the count is invalid, which is possible because
 * templates may have skipped validation. Such a template is deployed undivided, and the child clusters report the
 * error.
 */
function replicasIn(template: Workload | undefined): number | undefined {
  const replicas = template && (template.spec?.replicas ?? 1);
  return replicas !== undefined && Number.isSafeInteger(replicas) && replicas >= 0 ? replicas : undefined;
}

async function readSources({ client, caches }: HubDependencies, feeds: readonly Feed[]) {
  const sources = new Map<string, Source>();
  const missing: Problem[] = [];
  for (const feed of feeds) {
    const template = findFeedTemplate(caches, feed);
    if (!template) {
      missing.push({
        reason: 'FeedNotFound',
        message: `there is no template of ${feedText(feed)}: write it with "flotilla clusters apply"`,
      });
      continue;
    }
    const { name, namespace = feed.namespace } = (isChart(feed) && (template as HelmChart).spec.chartPullSecret) || {};
    const pullSecret: Secret | undefined = name
      ? await unlessNotFound(client.resource(secrets).get({ namespace, name }))
      : undefined;
    if (name && !(pullSecret?.data?.['username'] && pullSecret.data['password'])) {
      missing.push({
        reason: 'FeedNotFound',
        message: `${feedText(feed)} needs the Secret ${namespace}/${name}, with the keys username and password`,
      });
    } else sources.set(feedId(feed), { template, ...(pullSecret && { pullSecret }) });
  }
  return { sources, missing };
}
