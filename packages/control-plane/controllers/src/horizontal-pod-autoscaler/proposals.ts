/** Computes a proposed replica count for each metric of a HorizontalPodAutoscaler. */
import {
  type Container,
  type Pod,
  type ResourceList,
  type autoscalingV2,
  canonicalQuantity,
  isFinished,
  isReady,
  missingRequest,
  quantityMillis,
} from '@flotilla/api';
import { isUnreachable } from '@flotilla/api-client';
import { createBoundedMap, memoizedWeakly, errorMessageOf } from '@flotilla/base';
import type { MetricsReader, Samples } from './metrics.ts';
import { podGroups } from './pod-groups.ts';
import { type LoadTarget, type Tolerance, isWithin, replicasByPods } from './replica-count.ts';

type Metric = autoscalingV2.MetricSpec;
type MetricStatus = autoscalingV2.MetricStatus;
type Current = autoscalingV2.MetricValueStatus;
type Target = autoscalingV2.MetricTarget;

export interface Proposal {
  readonly replicas: number;
  /** A human-readable name of the metric, e.g. `cpu resource utilization (percentage of request)`. */
  readonly name: string;
  readonly status: MetricStatus;
}

/** The result for a metric that is currently unavailable, with the reason. */
export interface Unmeasured {
  /** The CamelCase reason used in the status condition and in the Event. */
  readonly reason: string;
  readonly message: string;
  /** Text that identifies the unavailable metric. It is prepended to the message. */
  readonly what: string;
}

export interface Scaled {
  readonly reader: MetricsReader;
  readonly namespace: string;
  /** The label selector of the scale target's pods, in string form. */
  readonly selector: string;
  readonly pods: readonly Pod[];
  /**
   * The scale target's desired replica count (`spec.replicas`). The next field, `present`, is its actual count
   * (`status.replicas`).
   */
  readonly current: number;
  readonly present: number;
  readonly tolerance: Tolerance;
  readonly nowMs: number;
}

const failures: Readonly<Record<string, (metric: Metric) => Pick<Unmeasured, 'reason' | 'what'>>> = {
  Resource: ({ resource }) => ({
    reason: 'FailedGetResourceMetric',
    what: `failed to get ${resource?.name} resource metric value`,
  }),
  ContainerResource: ({ containerResource }) => ({
    reason: 'FailedGetContainerResourceMetric',
    what: `failed to get ${containerResource?.name} container metric value`,
  }),
  Pods: () => ({ reason: 'FailedGetPodsMetric', what: 'failed to get pods metric value' }),
  Object: () => ({ reason: 'FailedGetObjectMetric', what: 'failed to get object metric value' }),
  External: ({ external }) => ({
    reason: 'FailedGetExternalMetric',
    what: `failed to get ${external?.metric.name} external metric value`,
  }),
};

/**
 * Reads one metric and returns the replica count that it proposes, or the reason why the metric is unavailable.
 * @throws if the API server is unreachable, because that does not mean that the metric is unavailable
 */
export async function proposeReplicas(
  metric: Metric,
  scaled: Scaled,
  signal: AbortSignal,
): Promise<Proposal | Unmeasured> {
  const failure = failures[metric.type]?.(metric) ?? { reason: 'InvalidMetricSourceType', what: 'invalid metric' };
  try {
    return await measure(metric, scaled, signal);
  } catch (error) {
    if (isUnreachable(error) || signal.aborted) throw error;
    return { ...failure, message: errorMessageOf(error) };
  }
}

async function measure(metric: Metric, scaled: Scaled, signal: AbortSignal): Promise<Proposal> {
  const { resource, containerResource, pods, object, external } = metric;
  if (resource) {
    const { replicas, current, unit } = await byResource(resource, scaled, signal);
    const status = { type: 'Resource', resource: { name: resource.name, current } };
    return { replicas, name: `${resource.name} resource${unit}`, status };
  }
  if (containerResource) {
    const { name, container } = containerResource;
    const { replicas, current, unit } = await byResource(containerResource, scaled, signal);
    const status = { type: 'ContainerResource', containerResource: { name, container, current } };
    return { replicas, name: `${name} container resource${unit}`, status };
  }
  if (pods) {
    const { metric: identifier, target } = pods;
    const samples = await asked(identifier.name, scaled.reader.ofPods(identifier, scaled, signal));
    const { replicas, current } = byAverage(samples, { scaled, target, isCpu: false });
    const status = { type: 'Pods', pods: { metric: identifier, current } };
    return { replicas, name: `pods metric ${identifier.name}`, status };
  }
  if (object) {
    const { metric: identifier, describedObject, target } = object;
    const load = await asked(identifier.name, scaled.reader.ofObject(object, scaled.namespace, signal));
    const { replicas, current } = byTotal(load, target, scaled);
    const status = { type: 'Object', object: { metric: identifier, describedObject, current } };
    return { replicas, name: `${describedObject.kind} metric ${identifier.name}`, status };
  }
  if (external) {
    const { metric: identifier, target } = external;
    const load = await asked(identifier.name, scaled.reader.external(identifier, scaled.namespace, signal));
    const { replicas, current } = byTotal(load, target, scaled);
    const status = { type: 'External', external: { metric: identifier, current } };
    return { replicas, name: `external metric ${identifier.name}`, status };
  }
  throw new Error(`unknown metric source type "${metric.type}"`);
}

async function asked<T>(metric: string, answer: Promise<T>): Promise<T> {
  try {
    return await answer;
  } catch (cause) {
    if (isUnreachable(cause)) throw cause;
    throw new Error(`unable to get metric ${metric}: ${errorMessageOf(cause)}`, { cause });
  }
}

interface Count {
  readonly replicas: number;
  readonly current: Current;
}

async function byResource(
  source: { readonly name: string; readonly container?: string; readonly target: Target },
  scaled: Scaled,
  signal: AbortSignal,
): Promise<Count & { readonly unit: string }> {
  const { name, target } = source;
  const isCpu = name === 'cpu';
  try {
    const samples = await scaled.reader.resource(source, scaled, signal).catch((cause: unknown) => {
      if (isUnreachable(cause)) throw cause;
      throw new Error(`unable to get metrics for resource ${name}: ${errorMessageOf(cause)}`, { cause });
    });
    if (target.averageUtilization === undefined) return { ...byAverage(samples, { scaled, target, isCpu }), unit: '' };
    const requests = new Map(scaled.pods.map((pod) => [pod.metadata.name, requestOf(pod, source)]));
    const wanted = target.averageUtilization;
    const load = utilization(requests, wanted);
    const { replicas, measured } = countPods(samples, { scaled, isCpu, target: load });
    const averageValue = milliQuantity(Math.trunc(sum(measured.values()) / measured.size));
    const current = { averageUtilization: load.percentOf(measured), averageValue };
    return { replicas, current, unit: ' utilization (percentage of request)' };
  } catch (cause) {
    if (isUnreachable(cause)) throw cause;
    throw new Error(`failed to get ${name} utilization: ${errorMessageOf(cause)}`, { cause });
  }
}

/** Returns a load target that measures usage as a percentage of the pods' resource requests. */
function utilization(
  requests: ReadonlyMap<string, number>,
  wantedPercent: number,
): LoadTarget & { percentOf(amounts: ReadonlyMap<string, number>): number } {
  const percentOf = (amounts: ReadonlyMap<string, number>): number => {
    const requested = sum([...amounts.keys()].map((pod) => requests.get(pod) ?? 0));
    if (requested === 0) throw new Error('no metrics returned matched known pods');
    return Math.trunc((sum(amounts.values()) * 100) / requested);
  };
  return {
    percentOf,
    ratioOf: (amounts) => percentOf(amounts) / wantedPercent,
    assumedOf: (pod) => ((requests.get(pod) ?? 0) * Math.max(100, wantedPercent)) / 100,
  };
}

interface ByPods {
  readonly scaled: Scaled;
  readonly isCpu: boolean;
}

function byAverage(samples: Samples, { target, ...how }: ByPods & { readonly target: Target }): Count {
  const wanted = quantityMillis(target.averageValue ?? '0');
  const averageOf = (amounts: ReadonlyMap<string, number>): number => Math.trunc(sum(amounts.values()) / amounts.size);
  const load = {
    ratioOf: (amounts: ReadonlyMap<string, number>) => averageOf(amounts) / wanted,
    assumedOf: () => wanted,
  };
  const { replicas, measured } = countPods(samples, { ...how, target: load });
  return { replicas, current: { averageValue: milliQuantity(averageOf(measured)) } };
}

function countPods(samples: Samples, { scaled, isCpu, target }: ByPods & { readonly target: LoadTarget }) {
  const { pods, nowMs, current, tolerance } = scaled;
  if (pods.length === 0) throw new Error('no pods returned by selector while calculating replica count');
  const groups = podGroups(pods, { samples, isCpu, nowMs });
  const { measured } = groups;
  if (measured.size === 0) throw new Error('did not receive metrics for targeted pods (pods might be unready)');
  return { replicas: replicasByPods({ current, groups, target, tolerance }), measured };
}

/**
 * Computes the replica count from a metric that has one value for the whole workload. The target is either a total
 * (`value`) or an amount per pod (`averageValue`).
 */
function byTotal(millis: number, { value, averageValue }: Target, scaled: Scaled): Count {
  const { current, present, pods, tolerance } = scaled;
  if (averageValue !== undefined) {
    const wanted = quantityMillis(averageValue);
    const isSteady = present > 0 && isWithin(millis / (wanted * present), tolerance);
    const replicas = isSteady ? present : Math.ceil(millis / wanted);
    return { replicas, current: { averageValue: milliQuantity(Math.ceil(millis / Math.max(1, present))) } };
  }
  const ratio = millis / quantityMillis(value ?? '0');
  const serving = pods.filter((pod) => !isFinished(pod) && isReady(pod)).length;
  const isSteady = current > 0 && isWithin(ratio, tolerance);
  const replicas = isSteady ? current : Math.ceil(ratio * (current === 0 ? 1 : serving));
  return { replicas, current: { value: milliQuantity(millis) } };
}

/** Returns the resource request of a pod, or of one of its containers, in milli-units. */
function requestOf(
  { metadata, spec }: Pod,
  { name, container }: { readonly name: string; readonly container?: string },
): number {
  const millisOf = (requests: ResourceList | undefined): number | undefined => {
    const amount = requests?.[name];
    return amount === undefined ? undefined : quantityMillis(amount);
  };
  const ofPod = container === undefined ? millisOf(spec.resources?.requests) : undefined;
  if (ofPod !== undefined) return ofPod;
  const { containers, totals } = runningContainers(spec);
  const requestIn = (one: Container): number => {
    const millis = millisOf(one.resources?.requests);
    if (millis === undefined)
      throw new Error(missingRequest.describe({ resource: name, container: one.name, pod: metadata.name }));
    return millis;
  };
  if (container !== undefined) {
    const named = containers.get(container);
    return named ? requestIn(named) : 0;
  }
  const { total, lacking } = totals.get(name) ?? totalOf(containers.values(), name);
  totals.set(name, { total, lacking });
  return lacking ? requestIn(lacking) : total;
}

interface Total {
  readonly total: number;
  /** The first container that does not request the resource. */
  readonly lacking: Container | undefined;
}

function totalOf(containers: Iterable<Container>, resource: string): Total {
  let total = 0;
  for (const container of containers) {
    const amount = container.resources?.requests?.[resource];
    if (amount === undefined) return { total, lacking: container };
    total += quantityMillis(amount);
  }
  return { total, lacking: undefined };
}

/**
 * Returns a pod's containers and sidecars by name, together with a cache of their summed requests per resource. The
 * result is memoized, because every metric needs it.
 */
const runningContainers = memoizedWeakly(({ containers, initContainers = [] }: Pod['spec']) => {
  const sidecars = initContainers.filter(({ restartPolicy }) => restartPolicy === 'Always');
  const byName = new Map([...containers, ...sidecars].map((one) => [one.name, one]));
  return { containers: byName, totals: createBoundedMap<string, Total>(64) };
});

function sum(amounts: Iterable<number>): number {
  let total = 0;
  for (const amount of amounts) total += amount;
  return total;
}

function milliQuantity(millis: number): string {
  return canonicalQuantity(`${millis}m`);
}
