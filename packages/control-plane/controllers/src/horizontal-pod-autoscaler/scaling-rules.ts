/**
 * Limits how fast an autoscaler changes the replica count. Stabilization windows prevent flapping, and scaling policies
 * limit the change per period.
 *
 * Worked example, with the default rules and 10 pods. If the load falls so that 4 pods would be enough, nothing changes
 * until all recommendations of the last 5 minutes are lower, and the highest of them is then applied. If the load rises
 * so that 50 pods are needed, there are 20 pods after the first 15 seconds, 40 after the next 15, and then 50.
 */
import type { autoscalingV2 } from '@flotilla/api';

type Rules = autoscalingV2.HPAScalingRules;

/** An autoscaler's past recommendations and replica changes during the current leadership term. */
export interface ScalingHistory {
  readonly recommendations: readonly { readonly atMs: number; readonly replicas: number }[];
  /** Past changes of the replica count. `by` is negative for a scale-down. */
  readonly changes: readonly { readonly atMs: number; readonly by: number }[];
}

/**
 * How long the scaling history is kept, in milliseconds. This covers the longest stabilization window and policy period
 * that an autoscaler may specify.
 */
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

/**
 * Applies the stabilization windows to the desired replica count. It scales up only to the lowest recommendation in the
 * scale-up window, and down only to the highest recommendation in the scale-down window.
 */
export function stabilizeRecommendation(desired: number, { current, history, behavior, nowMs }: Scaling): number {
  const within = ({ stabilizationWindowSeconds: seconds = 0 }: Rules): readonly number[] =>
    history.recommendations.filter(({ atMs }) => atMs > nowMs - seconds * 1000).map(({ replicas }) => replicas);
  const lowest = Math.min(desired, ...within(behavior.scaleUp));
  const highest = Math.max(desired, ...within(behavior.scaleDown));
  return Math.min(Math.max(current, lowest), highest);
}

/**
 * Returns the replica count that the scaling policies currently allow: the maximum when scaling up, and the minimum
 * when scaling down.
 */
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
