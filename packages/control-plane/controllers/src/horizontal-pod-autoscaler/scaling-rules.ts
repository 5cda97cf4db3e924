/**
 * How fast replicas may follow a load: a stabilisation window keeps the size from swinging, and policies limit its change within a time.
 *
 * Worked example, with the default rules and 10 pods. The load falls and 4 pods would do: nothing changes until 5 minutes of
 * recommendations agree, and then the size is the highest of these. The load rises and 50 pods would do: 20 after the first 15 seconds,
 * 40 after the next, then 50.
 */
import type { autoscalingV2 } from '@flotilla/api';

type Rules = autoscalingV2.HPAScalingRules;

/** The recommendations and changes of an autoscaler in this leader's term. */
export interface ScalingHistory {
  readonly recommendations: readonly { readonly atMs: number; readonly replicas: number }[];
  /** Changes of the size; `by` is negative where pods were removed. */
  readonly changes: readonly { readonly atMs: number; readonly by: number }[];
}

/** The longest window and the longest period that an autoscaler may have. */
const rememberedMs = 3_600_000;

export function extendScalingHistory(
  { recommendations, changes }: ScalingHistory,
  news: Partial<Record<'recommended' | 'changedBy', number>>,
  nowMs: number,
): ScalingHistory {
  const { recommended, changedBy } = news;
  const recent = ({ atMs }: { readonly atMs: number }): boolean => atMs > nowMs - rememberedMs;
  return {
    recommendations: [
      ...recommendations.filter(recent),
      ...(recommended === undefined ? [] : [{ atMs: nowMs, replicas: recommended }]),
    ],
    changes: [...changes.filter(recent), ...(changedBy === undefined ? [] : [{ atMs: nowMs, by: changedBy }])],
  };
}

export interface Scaling {
  readonly current: number;
  readonly history: ScalingHistory;
  readonly behavior: { readonly scaleUp: Rules; readonly scaleDown: Rules };
  readonly nowMs: number;
}

/** The size nearest to the current one on which the recommendations of both windows agree. */
export function stabilizeRecommendation(desired: number, { current, history, behavior, nowMs }: Scaling): number {
  const within = ({ stabilizationWindowSeconds: seconds = 0 }: Rules): readonly number[] =>
    history.recommendations.filter(({ atMs }) => atMs > nowMs - seconds * 1000).map(({ replicas }) => replicas);
  const lowest = Math.min(desired, ...within(behavior.scaleUp));
  const highest = Math.max(desired, ...within(behavior.scaleDown));
  return Math.min(Math.max(current, lowest), highest);
}

/** The size that the policies allow now, at most when it grows and at least when it shrinks. */
export function rateLimit(direction: 'up' | 'down', { current, history, behavior, nowMs }: Scaling): number {
  const { policies = [], selectPolicy } = direction === 'up' ? behavior.scaleUp : behavior.scaleDown;
  if (selectPolicy === 'Disabled') return current;
  const sizes = policies.map(({ type, value, periodSeconds }) => {
    const recent = history.changes.filter(({ atMs }) => atMs > nowMs - periodSeconds * 1000);
    const before = current - recent.reduce((sum, { by }) => sum + by, 0);
    if (type === 'Pods') return direction === 'up' ? before + value : before - value;
    return direction === 'up' ? Math.ceil((before * (100 + value)) / 100) : Math.trunc((before * (100 - value)) / 100);
  });
  const isLargest = (direction === 'up') === (selectPolicy !== 'Min');
  const size = sizes.reduce((a, b) => (isLargest ? Math.max(a, b) : Math.min(a, b)), isLargest ? -Infinity : Infinity);
  return direction === 'up' ? Math.max(size, current) : Math.min(size, current);
}
