/**
 * Decides the desired replica count of a HorizontalPodAutoscaler, and builds the status conditions that explain the
 * decision.
 */
import { type autoscalingV2, findCondition } from '@flotilla/api';
import type { Proposal, Unmeasured } from './proposals.ts';
import { type Scaling, rateLimit, stabilizeRecommendation } from './scaling-rules.ts';

type Spec = autoscalingV2.HorizontalPodAutoscalerSpec;
export type Condition = Pick<autoscalingV2.HorizontalPodAutoscalerCondition, 'type' | 'status' | 'reason' | 'message'>;

export interface Decision {
  readonly replicas: number;
  /** The reason for the replica count, shown in the Event that is recorded when the target is rescaled. */
  readonly reason: string;
  readonly conditions: readonly Condition[];
}

/**
 * A decision based on metrics. `recommended` is the replica count that the metrics suggest, before stabilization
 * windows and limits are applied.
 */
export type Recommendation = Decision & { readonly recommended: number };

/** The result when no replica count can be computed, with the reason. */
export interface Undecided {
  readonly problem: string;
  readonly conditions: readonly Condition[];
}

const isMeasured = (one: Proposal | Unmeasured): one is Proposal => 'replicas' in one;

function condition(type: string, status: 'True' | 'False', reason: string, message: string): Condition {
  return { type, status, reason, message };
}

/**
 * Returns the decision if `minReplicas` and `maxReplicas` alone determine it, regardless of metrics. Otherwise returns
 * undefined.
 */
export function decisionByBounds(
  autoscaler: autoscalingV2.HorizontalPodAutoscaler,
  current: number,
): Decision | undefined {
  const { minReplicas = 1, maxReplicas } = autoscaler.spec;
  // A target that someone else scaled to zero is paused, and must stay so.
  if (current === 0 && findCondition(autoscaler, 'ScaledToZero')?.status !== 'True') {
    const message = 'scaling is disabled since the replica count of the target is zero';
    return { replicas: 0, reason: '', conditions: [condition('ScalingActive', 'False', 'ScalingDisabled', message)] };
  }
  if (current > maxReplicas)
    return { replicas: maxReplicas, reason: 'Current number of replicas above Spec.MaxReplicas', conditions: [] };
  if (current < minReplicas)
    return { replicas: minReplicas, reason: 'Current number of replicas below Spec.MinReplicas', conditions: [] };
  return undefined;
}

/**
 * Decides the replica count from the metrics, by taking the largest proposal. While a metric is unavailable, the target
 * can be scaled up but not down, because that metric might have required more replicas than the others.
 */
export function decisionByLoad(
  proposals: readonly (Proposal | Unmeasured)[],
  { minReplicas = 1, maxReplicas }: Spec,
  scaling: Scaling,
): Recommendation | Undecided {
  const { current } = scaling;
  const measured = proposals.filter(isMeasured);
  const failure = proposals.find((one): one is Unmeasured => !isMeasured(one));
  const [largest] = measured.toSorted((a, b) => b.replicas - a.replicas);
  if (!largest || (failure && largest.replicas < current)) {
    const { reason = '', message = '', what = '' } = failure ?? {};
    const invalid = proposals.length - measured.length;
    return {
      problem: `invalid metrics (${invalid} invalid out of ${proposals.length}), first error is: ${what}: ${message}`,
      conditions: [
        condition('ScalingActive', 'False', reason, `the HPA was unable to compute the replica count: ${message}`),
      ],
    };
  }
  const steady = stabilizeRecommendation(largest.replicas, scaling);
  const [replicas, limit] = limited(steady, { minReplicas, maxReplicas }, scaling);
  const valid = `the HPA was able to successfully calculate a replica count from ${largest.name}`;
  return {
    replicas,
    reason: replicas > current ? `${largest.name} above target` : 'All metrics below target',
    recommended: largest.replicas,
    conditions: [
      stability(largest.replicas, steady, current),
      condition('ScalingActive', 'True', 'ValidMetricFound', valid),
      limit,
    ],
  };
}

/** Returns the condition that records whether the autoscaler's last change took the target to zero. */
export function zeroCondition(replicas: number): Condition {
  return replicas === 0
    ? condition('ScaledToZero', 'True', 'ScaledToZero', 'the HPA controller scaled the workload to zero')
    : condition('ScaledToZero', 'False', 'NotScaledToZero', 'the HPA controller did not scale the workload to zero');
}

function stability(recommended: number, steady: number, current: number): Condition {
  if (steady === recommended)
    return condition('AbleToScale', 'True', 'ReadyForNewScale', 'recommended size matches current size');
  const [reason, others, applied] =
    recommended >= current ? ['ScaleUpStabilized', 'lower', 'lowest'] : ['ScaleDownStabilized', 'higher', 'highest'];
  const message = `recent recommendations were ${others} than current one, applying the ${applied} recent recommendation`;
  return condition('AbleToScale', 'True', reason, message);
}

function limited(
  wanted: number,
  { minReplicas, maxReplicas }: { readonly minReplicas: number; readonly maxReplicas: number },
  scaling: Scaling,
): readonly [number, Condition] {
  const limit = (replicas: number, reason: string, message: string) =>
    [replicas, condition('ScalingLimited', 'True', reason, `the desired replica count is ${message}`)] as const;
  if (wanted > scaling.current) {
    const most = rateLimit('up', scaling);
    if (wanted > most && most < maxReplicas)
      return limit(most, 'ScaleUpLimit', 'increasing faster than the maximum scale rate');
    if (wanted > maxReplicas) return limit(maxReplicas, 'TooManyReplicas', 'more than the maximum replica count');
  }
  if (wanted < scaling.current) {
    const fewest = rateLimit('down', scaling);
    if (wanted < fewest && fewest > minReplicas)
      return limit(fewest, 'ScaleDownLimit', 'decreasing faster than the maximum scale rate');
    if (wanted < minReplicas) return limit(minReplicas, 'TooFewReplicas', 'less than the minimum replica count');
  }
  const message = 'the desired count is within the acceptable range';
  return [wanted, condition('ScalingLimited', 'False', 'DesiredWithinRange', message)];
}
