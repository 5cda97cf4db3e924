/**
 * The releases that each cluster should have, and which clusters may get new content now. Pure, and without a memory: how far a
 * rollout has come is read from the revisions of the releases.
 */
import type { KubeObject, Secret } from '@flotilla/api';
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

export const revisionAnnotation = 'multicluster.flotilla.dev/revision';

/** Orders the updates of a Subscription's releases. */
export const stepAnnotation = 'multicluster.flotilla.dev/step';

export const lastRolloutStep = ({ releases }: Site): number =>
  Math.max(0, ...[...releases.values()].map(({ metadata }) => Number(metadata.annotations?.[stepAnnotation]) || 0));

/** The inputs of a release. */
export interface Content {
  readonly template: KubeObject;
  readonly overrides: readonly OverrideSet[];
  readonly pullSecret?: Secret;
  /** A digest of all but the `ApplyLater` overrides, which therefore wait for the next change of the rest. */
  readonly revision: string;
}

export interface Delivery {
  readonly feed: Feed;
  readonly release: Release | undefined;
  /** The content that the release does not have yet. A missing template leaves its releases as they are. */
  readonly update: Content | undefined;
  readonly directives: Directives;
}

export interface SitePlan {
  readonly site: Site;
  readonly base: BaseSpec;
  /** Keyed by `feedId`. */
  readonly deliveries: ReadonlyMap<string, Delivery>;
  /** Releases of feeds that the cluster should no longer have. */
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
  // Feeds without a template are in no budget, so they are not stored.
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
 * The clusters that must keep their old content for now.
 *
 * - An updated cluster takes a slot until it is healthy, even if it is lost: the update may be the cause. A failure takes all slots.
 * - But it holds up no cluster that was updated after it, so a rollback does not wait for those that the bad version never reached.
 * - Broken clusters go first, so that a fix reaches them, and a second bad version breaks no second cluster.
 * - Lost clusters wait for their return. A cluster that has nothing yet never waits.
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
