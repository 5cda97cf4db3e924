/**
 * Computes the next status of a VerticalPodAutoscaler. The usage history in the status is the recommender's only state,
 * so a new leader continues where the previous one stopped.
 */
import { type ContainerStatus, type LimitRange, type Pod, timestamp } from '@flotilla/api';
import {
  type PerResource,
  type ResourceName,
  amountIn,
  mebibyte,
  minuteMs,
  perResource,
  formatResourceQuantity,
  resourceNames,
} from '../resources.ts';
import {
  type AutoscalerStatus,
  type Condition,
  type ContainerHistory,
  type Recommendation,
  type VerticalPodAutoscaler,
  findContainerPolicy,
  findRecommendation,
} from './autoscaler.ts';
import { maxContainers } from './definition.ts';
import { type Estimate, estimateResourceNeeds, hasLowConfidence, withOomKill, withSample } from './estimator.ts';
import { type Range, admittedRequests } from './limit-ranges.ts';

export interface Observation {
  readonly autoscaler: VerticalPodAutoscaler;
  /** The pods of the autoscaler's target workload, including finished pods. */
  readonly pods: readonly Pod[];
  /** The name of an older autoscaler that already updates the same pods, if there is one. */
  readonly rival: string | undefined;
  readonly limitRanges: readonly LimitRange[];
  /** For each resource, the largest allocatable amount on any node. Recommendations are capped at these amounts. */
  readonly largestNode: PerResource;
  readonly nowMs: number;
  usageOf(pod: Pod, containerName: string): PerResource | undefined;
}

const sampleIntervalMs = minuteMs;
const steps: PerResource = { cpu: 1, memory: mebibyte };

export function nextStatus(observation: Observation): AutoscalerStatus {
  const { autoscaler, pods, rival } = observation;
  const { status, metadata } = autoscaler;
  const names = new Set(pods.flatMap(({ spec }) => spec.containers.map(({ name }) => name)));
  // If there are no pods, keep the existing history, so that a workload that is scaled to zero does not lose it.
  const history =
    pods.length === 0
      ? (status?.history ?? [])
      : [...names]
          .toSorted()
          .slice(0, maxContainers)
          .flatMap((name) => nextHistory(observation, name) ?? []);
  const recommendations = rival === undefined ? history.flatMap((one) => recommend(observation, one) ?? []) : [];
  return {
    ...status,
    observedGeneration: metadata.generation,
    history,
    recommendation: recommendations.length > 0 ? { containerRecommendations: recommendations } : undefined,
    conditions: conditionsOf(observation, { names, history, isProvided: recommendations.length > 0 }).map((next) => {
      const last = status?.conditions?.find((one) => one.type === next.type && one.status === next.status);
      return { ...next, lastTransitionTime: last?.lastTransitionTime ?? timestamp(observation.nowMs) };
    }),
  };
}

/** Returns the time of the container's most recent termination if it was an OOM kill, and otherwise undefined. */
export function oomKilledAtMs({ state, lastState }: ContainerStatus): number | undefined {
  const exit = state?.terminated ?? lastState?.terminated;
  return exit?.reason === 'OOMKilled' && exit.finishedAt ? Date.parse(exit.finishedAt) : undefined;
}

function nextHistory(observation: Observation, containerName: string): ContainerHistory | undefined {
  const { autoscaler, pods, nowMs } = observation;
  const known = autoscaler.status?.history?.find((one) => one.containerName === containerName);
  let { usage, oomKilledAtMs: lastKillMs } = known ?? {};
  // Sample the highest usage among the replicas, because all replicas get the same recommendation.
  const samples = pods.flatMap((pod) => observation.usageOf(pod, containerName) ?? []);
  if (samples.length > 0 && Math.abs(nowMs - (usage?.sampledAtMs ?? -Infinity)) >= sampleIntervalMs) {
    usage = withSample(
      usage,
      perResource((name) => Math.max(...samples.map((sample) => sample[name]))),
      nowMs,
    );
  }
  for (const { spec, status } of pods) {
    const container = status?.containerStatuses?.find(({ name }) => name === containerName);
    const killMs = container && oomKilledAtMs(container);
    // Skip OOM kills that were already counted or are dated more than a minute in the future. Recording a time from a
    // node whose clock is far ahead would make all later kills look already counted.
    if (!killMs || killMs <= (known?.oomKilledAtMs ?? 0) || killMs > nowMs + minuteMs) continue;
    const { requests } =
      container.resources ?? spec.containers.find(({ name }) => name === containerName)?.resources ?? {};
    usage = withOomKill(usage, amountIn(requests, 'memory') ?? 0, nowMs);
    lastKillMs = Math.max(killMs, lastKillMs ?? 0);
  }
  return usage && { containerName, usage, oomKilledAtMs: lastKillMs };
}

function recommend(observation: Observation, { containerName, usage }: ContainerHistory): Recommendation | undefined {
  const { mode, controlledResources = resourceNames } = findContainerPolicy(observation.autoscaler, containerName);
  if (mode === 'Off' || controlledResources.length === 0) return undefined;
  const estimates = estimateResourceNeeds(usage);
  const ranges = perResource((name) => allowedRange(observation, containerName, name));
  const listOf = (key: keyof Estimate, allowed?: typeof ranges) =>
    Object.fromEntries(
      controlledResources.map((name) => {
        const { min = 0, max = Infinity } = allowed?.[name] ?? {};
        const rounded = Math.ceil(estimates[name][key] / steps[name]) * steps[name];
        return [name, formatResourceQuantity(name, Math.min(max, Math.max(min, rounded)))];
      }),
    );
  return {
    containerName,
    target: listOf('target', ranges),
    lowerBound: listOf('lowerBound', ranges),
    upperBound: listOf('upperBound', ranges),
    uncappedTarget: listOf('target'),
  };
}

/**
 * Returns the range of requests that the container policy and the LimitRanges allow, capped at the size of the largest
 * node.
 */
function allowedRange(observation: Observation, containerName: string, name: ResourceName): Range {
  const { autoscaler, pods, limitRanges, largestNode } = observation;
  const { minAllowed, maxAllowed, controlledValues } = findContainerPolicy(autoscaler, containerName);
  const lastTarget = amountIn(findRecommendation(autoscaler, containerName)?.target, name);
  const scalesLimit = controlledValues !== 'RequestsOnly';
  const { min, max } = admittedRequests(limitRanges, { pods, containerName, name, scalesLimit, lastTarget });
  return {
    min: Math.max(min, amountIn(minAllowed, name) ?? 0),
    max: Math.min(max, amountIn(maxAllowed, name) || Infinity, largestNode[name] || Number.MAX_SAFE_INTEGER),
  };
}

function conditionsOf(
  { autoscaler: { spec }, pods, rival }: Observation,
  {
    names,
    history,
    isProvided,
  }: { names: ReadonlySet<string>; history: readonly ContainerHistory[]; isProvided: boolean },
): readonly Condition[] {
  const { kind, name } = spec.targetRef;
  const stray = spec.resourcePolicy?.containerPolicies?.find(
    ({ containerName }) => pods.length > 0 && containerName !== '*' && !names.has(containerName),
  );
  const problems = {
    NoPodsMatched:
      pods.length === 0 &&
      `${kind} ${name} controls no pods. Batch pods and pods with pod-level resources do not count`,
    LowConfidence: history.some(({ usage }) => hasLowConfidence(usage)) && 'Less than a day of usage has been observed',
    ConfigUnsupported:
      rival === undefined
        ? stray && `The pods have no container "${stray.containerName}". Init containers and sidecars are not sized`
        : `VerticalPodAutoscaler ${rival} already updates ${kind} ${name}`,
  };
  const waiting = history.length === 0 ? 'metrics.k8s.io has reported no usage yet' : undefined;
  return [
    { type: 'RecommendationProvided', status: isProvided ? 'True' : 'False', message: waiting },
    ...Object.entries(problems).flatMap(([type, message]): Condition[] =>
      message ? [{ type, status: 'True', message }] : [],
    ),
  ];
}
