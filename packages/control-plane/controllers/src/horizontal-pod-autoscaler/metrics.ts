/**
 * Reads measurements from the three metrics APIs: `metrics.k8s.io` for what pods use, `custom.metrics.k8s.io` for
 * numbers about objects of the cluster, and `external.metrics.k8s.io` for all others. Amounts are in thousandths,
 * because loads are often fractions.
 */
import {
  type LabelSelector,
  type PodMetrics,
  type autoscalingV2,
  type customMetricsV1beta2,
  type externalMetricsV1beta1,
  labelSelectorText,
  parseApiVersion,
  podMetrics,
  quantityMillis,
  compileLabelSelector,
} from '@flotilla/api';
import type { ApiClient } from '@flotilla/api-client';
import { durationMs, errorMessageOf } from '@flotilla/base';

export interface Sample {
  readonly millis: number;
  readonly atMs: number;
  /** The time over which it was measured. */
  readonly windowMs: number;
}

/** Name of a pod → its sample. */
export type Samples = ReadonlyMap<string, Sample>;

export interface MetricsReader {
  /** Returns the usage of a resource by pods, or by one of their containers. */
  resource(
    of: { readonly name: string; readonly container?: string | undefined },
    pods: SelectedPods,
    signal: AbortSignal,
  ): Promise<Samples>;
  ofPods(metric: autoscalingV2.MetricIdentifier, pods: SelectedPods, signal: AbortSignal): Promise<Samples>;
  /** @returns thousandths */
  ofObject(metric: autoscalingV2.ObjectMetricSource, namespace: string, signal: AbortSignal): Promise<number>;
  /** The sum of all values of that name. @returns thousandths */
  external(metric: autoscalingV2.MetricIdentifier, namespace: string, signal: AbortSignal): Promise<number>;
}

export interface SelectedPods {
  readonly namespace: string;
  /** As text, e.g. `app=web`. */
  readonly selector: string;
}

const custom = { group: 'custom.metrics.k8s.io', version: 'v1beta2' };
const external = { group: 'external.metrics.k8s.io', version: 'v1beta1' };
/** Metrics of custom APIs that name no window. */
const defaultWindowMs = 60_000;

/**
 * Creates the reader for one check of one autoscaler. It reads the usage of the pods once, for all resource metrics.
 * @param pluralOf the resource of an object that a metric describes, e.g. `ingresses.networking.k8s.io`
 */
export function createMetricsReader(
  client: ApiClient,
  pluralOf: (object: autoscalingV2.CrossVersionObjectReference) => string,
): MetricsReader {
  let usage: Promise<{ readonly items: readonly PodMetrics[] }> | undefined;
  const values = async <T>(
    api: string,
    ref: Parameters<ApiClient['transport']['get']>[0],
    options: Parameters<ApiClient['transport']['get']>[1],
  ): Promise<readonly T[]> => {
    const { items } = await asked(api, client.transport.get(ref, options) as Promise<{ readonly items: readonly T[] }>);
    if (items.length === 0) throw new Error(`no metrics returned from ${api}`);
    return items;
  };

  return {
    async resource({ name, container }, { namespace, selector }, signal) {
      const api = 'resource metrics API';
      usage ??= client.resource(podMetrics).list({ namespace, labelSelector: selector, signal });
      const { items } = await asked(api, usage);
      if (items.length === 0) throw new Error(`no metrics returned from ${api}`);
      return new Map(
        items.flatMap((metrics): [string, Sample][] => {
          const millis = usageOf(metrics, name, container);
          const sample = {
            atMs: Date.parse(metrics.timestamp),
            windowMs: durationMs(metrics.window) ?? defaultWindowMs,
          };
          return millis === undefined ? [] : [[metrics.metadata.name, { ...sample, millis }]];
        }),
      );
    },
    async ofPods({ name, selector }, { namespace, selector: labelSelector }, signal) {
      const items = await values<customMetricsV1beta2.MetricValue>(
        'custom metrics API',
        { ...custom, resource: 'pods', namespace, name: '*', subresource: name },
        { signal, query: { labelSelector, ...metricLabels(selector) } },
      );
      return new Map(
        items.map(({ describedObject, value, timestamp, windowSeconds }) => {
          const windowMs = windowSeconds === undefined ? defaultWindowMs : windowSeconds * 1000;
          return [describedObject.name ?? '', { millis: quantityMillis(value), atMs: Date.parse(timestamp), windowMs }];
        }),
      );
    },
    async ofObject({ metric, describedObject }, namespace, signal) {
      const { apiVersion = '', kind, name } = describedObject;
      const isNamespace = kind === 'Namespace' && parseApiVersion(apiVersion).group === '';
      // Metrics of a whole namespace have their own path.
      const ref = isNamespace
        ? { ...custom, resource: 'metrics', namespace: name, name: metric.name }
        : { ...custom, resource: pluralOf(describedObject), namespace, name, subresource: metric.name };
      const options = { signal, query: metricLabels(metric.selector) };
      const [first] = await values<customMetricsV1beta2.MetricValue>('custom metrics API', ref, options);
      return quantityMillis(first?.value ?? '0');
    },
    async external({ name, selector }, namespace, signal) {
      const items = await values<externalMetricsV1beta1.ExternalMetricValue>(
        'external metrics API',
        { ...external, resource: name, namespace },
        { signal, query: { labelSelector: selectorText(selector) } },
      );
      return items.reduce((sum, { value }) => sum + quantityMillis(value), 0);
    },
  };
}

function selectorText(selector: LabelSelector | undefined): string {
  return selector ? labelSelectorText(compileLabelSelector(selector)) : '';
}

function metricLabels(selector: LabelSelector | undefined): Readonly<Record<string, string>> {
  return { metricLabelSelector: selectorText(selector) };
}

async function asked<T>(api: string, answer: Promise<T>): Promise<T> {
  try {
    return await answer;
  } catch (cause) {
    throw new Error(`unable to fetch metrics from ${api}: ${errorMessageOf(cause)}`, { cause });
  }
}

/** Returns undefined when a container has no measurement, because the pod would then seem to use too little. */
function usageOf({ containers }: PodMetrics, resource: string, container: string | undefined): number | undefined {
  const measured = containers.filter(({ name }) => container === undefined || name === container);
  const amounts = measured.flatMap(({ usage }) =>
    usage[resource] === undefined ? [] : [quantityMillis(usage[resource])],
  );
  if (amounts.length === 0 || amounts.length < measured.length) return undefined;
  return amounts.reduce((a, b) => a + b, 0);
}
