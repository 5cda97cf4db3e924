/**
 * This file is the multicluster scheduler. Its pure functions decide which clusters a Subscription is bound to, and
 * each cluster's share of the replicas.
 *
 * A lost cluster may still be running, so it stays bound and keeps its share. The other clusters run its stateless
 * replicas *in addition* to their own, until it returns and reports its replicas ready. With 6 replicas and clusters a,
 * b and c at weights 1:1:1:
 *
 *     all healthy  2    2    2
 *     c is away    2+1  2+1  2
 */
import { type Taint, matchesLabels, compileLabelSelector, tolerates } from '@flotilla/api';
import { type Feed, shortDigest, feedId, feedText, formatGroupKind, isDivisible, isStateless } from '../kinds/feed.ts';
import {
  type BaseSpec,
  type Release,
  type Share,
  type SubscriptionSpec,
  isReady,
  noShare,
  replicasIn,
} from '../kinds/objects.ts';
import { byCapacity, byWeight, moveTowardsIdeal, sum } from './divide.ts';
import { growFirst } from './grow-first.ts';
import { type RemainderRotation, remainderRotation } from './remainder-rotation.ts';

/**
 * A managed cluster, together with one Subscription's scheduling decision for it (a Base) and releases in it
 * (Descriptions and HelmReleases).
 */
export interface Site {
  readonly namespace: string;
  readonly name: string;
  readonly clusterId: string;
  readonly labels: Readonly<Record<string, string>> | undefined;
  readonly taints: readonly Taint[];
  readonly isLost: boolean;
  readonly base: BaseSpec | undefined;
  /** The Subscription's releases in this cluster, keyed by `feedId`. */
  readonly releases: ReadonlyMap<string, Release>;
}

/** Explains why a Subscription is not ready: the reason and message for its Ready condition. */
export interface Problem {
  readonly reason: string;
  readonly message: string;
}

export interface Schedule {
  readonly bindings: ReadonlyMap<Site, BaseSpec>;
  /**
   * The scheduling decisions for clusters that are no longer chosen, but that keep replicas running until their
   * replacements in other clusters are ready. These clusters get no new content.
   */
  readonly leaving: ReadonlyMap<Site, BaseSpec>;
  readonly problems: readonly Problem[];
}

export interface ScheduleInput {
  readonly spec: SubscriptionSpec;
  /** All managed clusters, sorted by name. */
  readonly sites: readonly Site[];
  /** Returns the replica count in a feed's template, or undefined if the template is missing. */
  readonly replicasOf: (feed: Feed) => number | undefined;
  /**
   * Returns the number of workloads in other Subscriptions for which this cluster's share of the replicas was rounded
   * up.
   */
  readonly roundedUpElsewhere: (site: Site) => number;
  readonly nowMs: number;
}

/**
 * How long the scheduler waits for a cluster's first report of how many replicas it has room for. After this timeout,
 * replicas are divided among the other clusters.
 */
export const predictionTimeoutMs = 5000;

/**
 * A stand-in cluster takes over stateless workloads while all chosen clusters are unavailable. This pattern matches the
 * kinds of supporting objects that the stand-in receives along with those workloads. None of these kinds runs any pods.
 */
const passiveKinds =
  /^(\/(Namespace|Service|ServiceAccount|ConfigMap|Secret)$|(rbac\.authorization|networking|scheduling)\.k8s\.io\/)/;

interface Member {
  readonly site: Site;
  readonly weight: number;
  readonly subgroups?: readonly string[];
  readonly role: NonNullable<BaseSpec['role']>;
}

export const isDynamic = (spec: SubscriptionSpec): boolean =>
  spec.schedulingStrategy === 'Dividing' && spec.dividingScheduling?.type === 'Dynamic';

export function scheduleSubscription(input: ScheduleInput): Schedule {
  const { spec, sites, replicasOf } = input;
  const isDividing =
    isDynamic(spec) || (spec.schedulingStrategy === 'Dividing' && spec.subscribers.some(({ weight }) => weight));
  // If each cluster has so far run a full copy of a StatefulSet, do not start dividing its replicas while one of those
  // clusters is lost. That cluster may still run all the replicas, which would leave none for the other clusters.
  const mustWait = (feed: Feed): boolean => sites.some((site) => site.base?.role && mayRunUnseen(site, feed));
  const hasCount = (feed: Feed): boolean =>
    (replicasOf(feed) !== undefined && !mustWait(feed)) || sites.some(({ base }) => base?.shares?.[feedId(feed)]);
  const divided = isDividing ? spec.feeds.filter(isDivisible).filter(hasCount) : [];
  const members = chooseMembers(spec, sites, divided.filter(isStateless));
  const dividedFor = shortDigest(spec.subscribers);
  const problems: Problem[] = [];
  if (members.length === 0)
    problems.push({ reason: 'NoClusters', message: 'no schedulable cluster matches the subscribers' });

  const chosen = new Set(members.map(({ site }) => site));
  const dropped = members.length === 0 ? [] : sites.filter((site) => !chosen.has(site) && mayRetain(spec, site));
  const rotation = remainderRotation([...chosen], input.roundedUpElsewhere);
  const divisions = divided.map((feed) => {
    const shares = divide(feed, members, { ...input, dividedFor, rotation });
    rotation.record(feed, shares);
    const serving = shares.filter((_, i) => !isStateless(feed) || !members[i]?.site.isLost);
    const missing = (replicasOf(feed) ?? 0) - sum(serving.map(replicasIn));
    if (shares.some(({ isPending }) => isPending))
      problems.push({
        reason: 'Unschedulable',
        message: `${feedText(feed)}: waiting for the clusters to report their capacity`,
      });
    else if (missing > 0)
      problems.push({
        reason: 'Unschedulable',
        message: `${feedText(feed)}: no cluster can take ${missing} of its replicas`,
      });
    const id = feedId(feed);
    if (!isStateless(feed)) return { id, shares };
    const holdings = [...chosen, ...dropped].map((site, i) => ({
      before: shareBefore(site, id, replicasOf(feed)),
      wanted: shares[i] ?? noShare,
      release: site.releases.get(id),
      isLost: site.isLost,
    }));
    return { id, shares: growFirst(holdings, Math.max(0, missing)) };
  });
  const sharesAt = (i: number) => Object.fromEntries(divisions.map(({ id, shares }) => [id, shares[i] ?? noShare]));
  const preservation = spec.preserveResourcesOnDeletion && { preserveResourcesOnDeletion: true };
  const bindings = members.map(({ site, role, subgroups }, i): [Site, BaseSpec] => [
    site,
    {
      feeds:
        role === 'StandIn'
          ? spec.feeds.filter((feed) => isStateless(feed) || passiveKinds.test(formatGroupKind(feed)))
          : spec.feeds,
      role,
      ...(spec.schedulingBySubGroup && subgroups && { subgroups }),
      ...(isDividing && { dividedFor, shares: sharesAt(i) }),
      ...preservation,
    },
  ]);
  const leaving = dropped.flatMap((site, i): [Site, BaseSpec][] => {
    const shares = sharesAt(members.length + i);
    if (!Object.values(shares).some(({ retained }) => retained)) return [];
    const deployed = new Set(site.base?.feeds.map(feedId));
    return [[site, { feeds: spec.feeds.filter((feed) => deployed.has(feedId(feed))), shares, ...preservation }]];
  });
  return { bindings: new Map(bindings), leaving: new Map(leaving), problems };
}

function repels(spec: SubscriptionSpec, { taints }: Site, effect: string): boolean {
  return taints.some((taint) => taint.effect === effect && !tolerates(spec.clusterTolerations ?? [], taint));
}

/**
 * Returns true if a cluster that is no longer chosen may keep its replicas until they are ready elsewhere. A
 * `NoExecute` taint forbids this, so that an administrator can end a move that never finishes.
 */
const mayRetain = (spec: SubscriptionSpec, site: Site): boolean =>
  site.base !== undefined && !repels(spec, site, 'NoExecute');

/**
 * Returns a cluster's current share of a workload's replicas. If the workload has so far been copied in full instead of
 * divided, a cluster that runs it starts with all `total` replicas.
 */
function shareBefore({ base, releases }: Site, id: string, total: number | undefined): Share {
  return base?.shares?.[id] ?? { ...noShare, replicas: base?.role && releases.has(id) ? (total ?? 0) : 0 };
}

/**
 * Selects the clusters that a Subscription is bound to, each with its weight and role.
 * @param movable the feeds whose replicas can fail over to other clusters
 */
function chooseMembers(spec: SubscriptionSpec, sites: readonly Site[], movable: readonly Feed[]): readonly Member[] {
  const rank = (site: Site): number => {
    if (site.base?.role) return site.base.role === 'StandIn' ? 1 : 0;
    return repels(spec, site, 'PreferNoSchedule') ? 3 : 2;
  };
  const eligible = sites
    .filter((site) => !repels(spec, site, 'NoExecute') && (site.base?.role || !repels(spec, site, 'NoSchedule')))
    .sort((a, b) => rank(a) - rank(b));

  const chosen = new Map<Site, { readonly weight: number; readonly subgroups: readonly string[] }>();
  const spares = new Set<Site>();
  for (const { clusterAffinity, weight = 0, subGroupStrategy } of spec.subscribers) {
    const selector = compileLabelSelector(clusterAffinity);
    const limit = (spec.schedulingBySubGroup && subGroupStrategy?.minClusters) || Infinity;
    const subgroup = shortDigest(clusterAffinity);
    const matches = eligible.filter(({ labels }) => matchesLabels(selector, labels));
    const incumbents = matches.filter(({ base }) => base?.subgroups?.includes(subgroup));
    for (const [i, site] of [...new Set([...incumbents, ...matches])].entries()) {
      const old = chosen.get(site) ?? { weight: 0, subgroups: [] };
      if (i < limit) chosen.set(site, { weight: old.weight + weight, subgroups: [...old.subgroups, subgroup] });
      else spares.add(site);
    }
  }
  const members = sites.flatMap((site): Member[] => {
    const choice = chosen.get(site);
    return choice === undefined ? [] : [{ site, ...choice, role: isAway(site, movable) ? 'Away' : 'Member' }];
  });
  if (members.some(({ role }) => role === 'Member')) return members;
  const standIn = eligible.find((site) => spares.has(site) && !chosen.has(site) && !site.isLost);
  return standIn ? [...members, { site: standIn, weight: 0, role: 'StandIn' }] : members;
}

/**
 * Returns true if `feed` is a stateful workload that may still be running in a lost cluster. That is assumed until an
 * administrator marks the cluster as shut down with a `NoExecute` taint.
 */
function mayRunUnseen({ isLost, taints, releases }: Site, feed: Feed): boolean {
  return (
    isLost && !isStateless(feed) && releases.has(feedId(feed)) && !taints.some(({ effect }) => effect === 'NoExecute')
  );
}

function isAway({ isLost, base, releases }: Site, movable: readonly Feed[]): boolean {
  if (isLost) return movable.length > 0;
  return (
    base?.role === 'Away' &&
    movable.some((feed) => {
      const release = releases.get(feedId(feed));
      return release && !(release.spec.recheck && isReady(release));
    })
  );
}

interface DivisionInput extends ScheduleInput {
  readonly dividedFor: string;
  readonly rotation: RemainderRotation;
}

function divide(
  feed: Feed,
  members: readonly Member[],
  { spec, sites, replicasOf, nowMs, dividedFor, rotation }: DivisionInput,
): readonly Share[] {
  const [id, total] = [feedId(feed), replicasOf(feed)];
  const before = ({ site }: Member): Share => shareBefore(site, id, total);
  if (total === undefined) return members.map(before);
  const capacityOf = ({ site }: Member): number => (site.isLost ? 0 : (site.releases.get(id)?.status?.capacity ?? 0));
  const isPredicting = members.some(({ site }) => !site.isLost && awaitsPrediction(site, id, nowMs));
  const column = (among: (member: Member) => boolean, valueOf: (member: Member, i: number) => number) =>
    members.map((member, i) => (among(member) ? valueOf(member, i) : 0));

  // A lost cluster keeps its stateful replicas, because they may still be running and must not start in another
  // cluster.
  const isPinned = ({ site }: Member): boolean => site.isLost && !isStateless(feed);
  const isOpen = (member: Member): boolean => !isPinned(member) && member.role !== 'StandIn';
  const pinned = column(isPinned, (member) => before(member).replicas);
  const present = column(isOpen, (member) => before(member).replicas);
  const dropped = sites.filter((site) => mayRunUnseen(site, feed) && !members.some((member) => member.site === site));
  const stranded = dropped.map(({ releases }) => releases.get(id)?.spec.replicas ?? 0);
  const wanted = Math.max(0, total - sum(pinned) - sum(stranded));
  const ownWeights = column(isOpen, ({ weight }) => (isDynamic(spec) ? 0 : weight));
  const rankOf = rotation.ranksFor(feed);
  const ownShares = (): readonly number[] => {
    if (isDynamic(spec)) return byCapacity(wanted, present, isPredicting ? [] : column(isOpen, capacityOf));
    const ideal = byWeight(wanted, ownWeights, { present, rankOf });
    // Stateful replicas move between clusters only when the Subscription's `spec.subscribers` (its cluster selectors
    // and weights) has changed.
    const staysPut =
      !isStateless(feed) && members.every(({ site }) => (site.base?.dividedFor ?? dividedFor) === dividedFor);
    return staysPut ? moveTowardsIdeal(ideal, present) : ideal;
  };
  const own = ownShares();

  const isHere = ({ role }: Member): boolean => role !== 'Away';
  const failoverShares = (): readonly number[] => {
    const absent = sum(
      column(
        (member) => !isHere(member),
        (_, i) => own[i] ?? 0,
      ),
    );
    const presentFailover = column(isHere, (member) => before(member).failover);
    if (isDynamic(spec))
      return byCapacity(
        absent,
        presentFailover,
        column(isHere, (member, i) => capacityOf(member) - (own[i] ?? 0)),
      );
    const weights = column(isHere, ({ weight }) => weight);
    return byWeight(absent, sum(weights) > 0 ? weights : column(isHere, () => 1), { present: presentFailover, rankOf });
  };
  const failover = isStateless(feed) ? failoverShares() : [];
  const totalWeight = sum(ownWeights);
  return members.map(({ site }, i) => {
    const isRoundedUp = (own[i] ?? 0) * totalWeight > wanted * (ownWeights[i] ?? 0);
    const share = {
      replicas: (own[i] ?? 0) + (pinned[i] ?? 0),
      failover: failover[i] ?? 0,
      ...(isRoundedUp && { isRoundedUp }),
    };
    const isNew = site.releases.get(id)?.spec.replicas === undefined && replicasIn(share) === 0;
    return isDynamic(spec) && isPredicting && isNew ? { ...share, isPending: true } : share;
  });
}

function awaitsPrediction({ base, releases }: Site, id: string, nowMs: number): boolean {
  const release = releases.get(id);
  // If the cluster was already assigned a share of the workload but has no Description for it, creating the Description
  // has failed. The cluster then cannot report its capacity, so do not wait for it.
  if (!release) return !base?.shares?.[id];
  return (
    release.status?.capacity === undefined &&
    nowMs - Date.parse(release.metadata.creationTimestamp ?? '') < predictionTimeoutMs
  );
}
