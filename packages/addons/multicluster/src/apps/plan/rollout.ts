/**
 * This file computes which releases each cluster should have, and which clusters may receive new content at this point
 * of a rollout. The functions are pure and keep no state: a rollout's progress is derived from the revisions of the
 * releases.
 */
import type { Annotation, KubeObject, Secret } from '@flotilla/api';
import { type Feed, feedId, isStateless } from '../kinds/feed.ts';
import {
  type BaseSpec,
  type Directives,
  type OverrideSet,
  type Release,
  type SubscriptionSpec,
  currentStatus,
  isReady,
  runningIn,
} from '../kinds/objects.ts';
import { sum } from './divide.ts';
import { type Site, isDynamic } from './schedule.ts';

export const revisionAnnotation = 'multicluster.flotilla.dev/revision' satisfies Annotation<{
  on: 'Description' | 'HelmRelease';
  value: 'text';
  writer: 'administrator';
  isPublic: false;
}>;

/**
 * The number of the rollout step in which the release was last updated. It shows the order in which a Subscription's
 * clusters were updated.
 */
export const stepAnnotation = 'multicluster.flotilla.dev/step' satisfies Annotation<{
  on: 'Description' | 'HelmRelease';
  value: 'integer';
  writer: 'administrator';
  isPublic: false;
}>;

export const lastRolloutStep = ({ releases }: Site): number =>
  Math.max(0, ...[...releases.values()].map(({ metadata }) => Number(metadata.annotations?.[stepAnnotation]) || 0));

/** The inputs from which a release is rendered. */
export interface Content {
  readonly template: KubeObject;
  readonly overrides: readonly OverrideSet[];
  readonly pullSecret?: Secret;
  /**
   * A digest of the content, excluding `ApplyLater` overrides. Changes to those overrides are therefore deployed only
   * when some other part of the content changes.
   */
  readonly revision: string;
}

export interface Delivery {
  readonly feed: Feed;
  readonly release: Release | undefined;
  /**
   * The new content to deliver, or undefined if the release is up to date. It is also undefined if the template is
   * missing, so that existing releases stay unchanged.
   */
  readonly update: Content | undefined;
  readonly directives: Directives;
}

export interface SitePlan {
  readonly site: Site;
  readonly base: BaseSpec;
  /** The plan for each object that is deployed to the cluster, keyed by the object's `feedId`. */
  readonly deliveries: ReadonlyMap<string, Delivery>;
  /** The Descriptions and HelmReleases whose objects should no longer be deployed to the cluster. */
  readonly surplus: readonly Release[];
}

export function planSite(
  spec: SubscriptionSpec,
  site: Site,
  base: BaseSpec,
  contentOf: (feed: Feed, site: Site) => Content | undefined,
): SitePlan {
  const deliveries = new Map<string, Delivery>();
  for (const feed of base.feeds) {
    const id = feedId(feed);
    const [release, share, content] = [site.releases.get(id), base.shares?.[id], contentOf(feed, site)];
    const directives = share && {
      ...(!share.isPending && { replicas: runningIn(share) }),
      ...(isDynamic(spec) && { predict: true }),
      ...(base.role === 'Away' && !site.isLost && isStateless(feed) && { recheck: true }),
    };
    const isCurrent = release?.metadata.annotations?.[revisionAnnotation] === content?.revision;
    deliveries.set(id, { feed, release, update: isCurrent ? undefined : content, directives: directives ?? {} });
  }
  const surplus = [...site.releases].flatMap(([id, release]) => (deliveries.has(id) ? [] : [release]));
  // Leave an object out of the cluster's scheduling decision (its Base) if it has neither a template nor an existing
  // release. Such an entry would take up space without counting toward the namespace's size limit.
  const feeds = [...deliveries.values()].flatMap(({ feed, release, update }) => (release || update ? [feed] : []));
  return { site, base: { ...base, feeds }, deliveries, surplus };
}

const releasesOf = ({ deliveries }: SitePlan) => [...deliveries.values()].map(({ release }) => release);
const isHealthy = (plan: SitePlan): boolean => releasesOf(plan).every(isReady);
const isBroken = (plan: SitePlan): boolean => releasesOf(plan).some((release) => release && !isReady(release));
const hasFailed = (plan: SitePlan): boolean =>
  releasesOf(plan).some((release) => currentStatus(release)?.state === 'failed');

function isOutdated({ deliveries, surplus }: SitePlan): boolean {
  return [...deliveries.values()].some(({ update }) => update) || surplus.some(({ spec }) => !spec.withdrawn);
}

/**
 * Returns the plans of the clusters that must keep their old content for now. The rules are:
 *
 * - An updated cluster occupies one of the `maxConcurrentClusters` slots until it is healthy. This holds even if the
 *   cluster is lost, because the update may be the cause. A cluster with a failed release occupies all slots.
 * - Such a cluster does not block clusters whose last update came after its own. A rollback therefore does not wait for
 *   clusters that the bad version never reached.
 * - Broken clusters are updated first, so that a fix reaches them, and so that a second bad version does not break a
 *   second cluster.
 * - Lost clusters are not updated until they return. A cluster that has no releases yet is never held back.
 */
export function heldBack({ rollout }: SubscriptionSpec, plans: readonly SitePlan[]): ReadonlySet<SitePlan> {
  if (!rollout) return new Set();
  const busy = plans.filter((plan) => !isOutdated(plan) && !isHealthy(plan));
  const obstacles = busy.map((plan) => ({ step: lastRolloutStep(plan.site), slots: hasFailed(plan) ? Infinity : 1 }));
  const held = new Set(plans.filter((plan) => plan.site.releases.size > 0 && isOutdated(plan)));
  const reachable = [...held].filter(({ site }) => !site.isLost);
  const next = new Set([...reachable.filter(isBroken), ...reachable]);
  let slots = rollout.maxConcurrentClusters ?? 1;
  for (const plan of next) {
    const own = lastRolloutStep(plan.site);
    if (sum(obstacles.map((one) => (one.step >= own ? one.slots : 0))) >= slots) continue;
    held.delete(plan);
    slots--;
  }
  return held;
}
