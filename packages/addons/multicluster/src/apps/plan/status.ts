/**
 * Pure functions that compute a Subscription's status from the statuses of what it has deployed to each child cluster.
 * If a cluster is marked as lost, its last report is ignored.
 */
import { type Condition, timestamp } from '@flotilla/api';
import { nameKey } from '@flotilla/api-client';
import { type Feed, feedId, feedText } from '../kinds/feed.ts';
import {
  type AggregatedStatus,
  type Subscription,
  type SubscriptionSpec,
  type SubscriptionStatus,
  currentStatus,
  isReady,
  replicaCounters,
  replicasIn,
  textMaxLength,
} from '../kinds/objects.ts';
import { sum } from './divide.ts';
import type { SitePlan } from './rollout.ts';
import { type Problem, isDynamic } from './schedule.ts';

/**
 * The maximum number of entries in each status field that grows with the number of clusters. A field that would have
 * more entries is omitted.
 */
const maxEntries = { feedStatusDetails: 500, replicas: 10_000, bindingClusters: 2000 };

export interface StatusInput {
  readonly subscription: Subscription;
  readonly plans: readonly SitePlan[];
  readonly problems: readonly Problem[];
  readonly nowMs: number;
}

export function subscriptionStatus({ subscription, plans, problems, nowMs }: StatusInput): SubscriptionStatus {
  const { spec, metadata, status } = subscription;
  const desiredReleases = sum(plans.map(({ deliveries }) => deliveries.size));
  const unfinished = plans.flatMap(unfinishedIn);
  const problem = problems[0] ?? urgency.map((reason) => unfinished.find((one) => one.reason === reason)).find(Boolean);
  const condition = (type: string, isTrue: boolean, { reason, message }: Problem): Condition => {
    const value = isTrue ? 'True' : 'False';
    // The stored conditions are read defensively, because the status has no schema and may contain anything.
    const old = [status?.conditions].flat().find((one) => one?.type === type && one.status === value);
    return {
      type,
      status: value,
      reason,
      message: message.slice(0, textMaxLength),
      observedGeneration: metadata.generation,
      lastTransitionTime: old?.lastTransitionTime ?? timestamp(nowMs),
    };
  };
  const ineffective = ineffectiveFields(spec);
  const omitted = Object.entries(maxEntries).flatMap(([field, max]) =>
    (field === 'bindingClusters' ? plans.length : desiredReleases) > max ? [field] : [],
  );
  const countsOf = (id: string) =>
    plans.flatMap(({ base }) => (base.shares?.[id] ? [replicasIn(base.shares[id])] : []));
  return {
    desiredReleases,
    completedReleases: desiredReleases - unfinished.length,
    conditions: [
      condition('Ready', !problem, problem ?? { reason: 'Ready', message: 'all releases are ready' }),
      ...(ineffective ? [condition('FieldsIgnored', true, { reason: 'NoEffect', message: ineffective })] : []),
    ],
    aggregatedStatuses: spec.feeds.map((feed) => {
      const { feedStatusDetails, ...summary } = aggregate(feed, plans);
      return omitted.includes('feedStatusDetails') ? summary : { ...summary, feedStatusDetails };
    }),
    ...(!omitted.includes('bindingClusters') && { bindingClusters: plans.map(({ site }) => nameKey(site)) }),
    ...(!omitted.includes('replicas') &&
      spec.schedulingStrategy === 'Dividing' && {
        replicas: Object.fromEntries(
          spec.feeds.map((feed) => [`${feed.apiVersion}/${feed.kind}/${nameKey(feed)}`, countsOf(feedId(feed))]),
        ),
      }),
    ...(omitted.length > 0 && { omitted }),
  };
}

const urgency = ['Failed', 'Progressing', 'ClusterLost', 'RolloutWaiting'] as const;

function unfinishedIn({ site, deliveries }: SitePlan): readonly Problem[] {
  return [...deliveries.values()].flatMap(({ feed, release, update }) => {
    const problem = (reason: (typeof urgency)[number], detail: string) => [
      { reason, message: `cluster ${site.name}: ${feedText(feed)}: ${detail}` },
    ];
    if (site.isLost) return problem('ClusterLost', 'the cluster does not report');
    if (update) return problem('RolloutWaiting', 'not updated yet');
    const { state, reason = 'not reported yet' } = currentStatus(release) ?? {};
    return state === 'ready' ? [] : problem(state === 'failed' ? 'Failed' : 'Progressing', reason);
  });
}

function aggregate(
  feed: Feed,
  plans: readonly SitePlan[],
): AggregatedStatus & Required<Pick<AggregatedStatus, 'feedStatusDetails'>> {
  const id = feedId(feed);
  const details = plans
    .filter(({ deliveries }) => deliveries.has(id))
    .map(({ site }) => {
      const release = site.isLost ? undefined : site.releases.get(id);
      const replicaStatus = release?.status?.manifestStatuses?.[0]?.observedStatus ?? {};
      return { clusterId: site.clusterId, clusterName: site.name, available: isReady(release), replicaStatus };
    });
  const totals = replicaCounters.map(
    (name) => [name, sum(details.map(({ replicaStatus }) => replicaStatus[name] ?? 0))] as const,
  );
  const feedStatusSummary = {
    available: details.length > 0 && details.every(({ available }) => available),
    replicaStatus: Object.fromEntries(totals.filter(([, total]) => total > 0)),
  };
  return { ...feed, feedStatusSummary, feedStatusDetails: details };
}

/**
 * Returns a message that lists the spec fields that have no effect in their current combination, or an empty string.
 * Such specs cannot be rejected, because Clusternet accepts them and its own examples contain some.
 */
function ineffectiveFields(spec: SubscriptionSpec): string {
  const isDividing = spec.schedulingStrategy === 'Dividing';
  const isStatic = isDividing && !isDynamic(spec);
  const hasWeights = spec.subscribers.some(({ weight }) => weight);
  return [
    isStatic && !hasWeights && 'no subscriber has a weight, so every cluster gets all replicas',
    !isStatic && hasWeights && 'weight needs static dividing',
    !isDividing && spec.dividingScheduling && 'dividingScheduling needs schedulingStrategy: Dividing',
    isStatic && 'dynamicDividing' in (spec.dividingScheduling ?? {}) && 'dynamicDividing needs type: Dynamic',
    !spec.schedulingBySubGroup &&
      spec.subscribers.some(({ subGroupStrategy }) => subGroupStrategy) &&
      'subGroupStrategy needs schedulingBySubGroup',
  ]
    .filter(Boolean)
    .join('; ');
}
