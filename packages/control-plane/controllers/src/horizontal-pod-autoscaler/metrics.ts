/**
 * Reads metrics from the three metrics APIs: `metrics.k8s.io` for the resource usage of pods, `custom.metrics.k8s.io`
 * for metrics about objects in the cluster, and `external.metrics.k8s.io` for all other metrics. Values are in
 * milli-units (thousandths), because they are often fractional.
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
  /** The length of the window over which the sample was measured, in milliseconds. */
  readonly windowMs: number;
}

/** Metric samples by pod name. */
export type Samples = ReadonlyMap<string, Sample>;

export interface MetricsReader {
  /** Returns each selected pod's usage of a resource. If `container` is set, only that container's usage is counted. */
  resource(
    of: { readonly name: string; readonly container?: string | undefined },
    pods: SelectedPods,
    signal: AbortSignal,
  ): Promise<Samples>;
  ofPods(metric: autoscalingV2.MetricIdentifier, pods: SelectedPods, signal: AbortSignal): Promise<Samples>;
  /**
   * Reads a custom metric that describes a single object.
   * @returns the value in milli-units
   */
  ofObject(metric: autoscalingV2.ObjectMetricSource, namespace: string, signal: AbortSignal): Promise<number>;
  /**
   * Reads an external metric.
   * @returns the sum of all matching values, in milli-units
   */
  external(metric: autoscalingV2.MetricIdentifier, namespace: string, signal: AbortSignal): Promise<number>;
}

export interface SelectedPods {
  readonly namespace: string;
  /** The label selector in string form, e.g. `app=web`. */
  readonly selector: string;
}

const custom = { group: 'custom.metrics.k8s.io', version: 'v1beta2' };
const external = { group: 'external.metrics.k8s.io', version: 'v1beta1' };
/** The measurement window, in milliseconds, that is assumed for a metric that does not specify one. */
const defaultWindowMs = 60_000;

/**
 * Creates a metrics reader for one check of one autoscaler. The reader fetches pod usage once and reuses it for all
 * resource metrics.
 * @param pluralOf returns the resource name for an object that a metric describes, e.g. `ingresses.networking.k8s.io`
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
      // The custom metrics API uses a different URL path for metrics that describe a Namespace.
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

/**
 * Returns a pod's usage of a resource in milli-units, summed over all containers or for the named container. Returns
 * undefined if one of those containers has no value, because the sum would then be too low.
 */
function usageOf({ containers }: PodMetrics, resource: string, container: string | undefined): number | undefined {
  const measured = containers.filter(({ name }) => container === undefined || name === container);
  const amounts = measured.flatMap(({ usage }) =>
    usage[resource] === undefined ? [] : [quantityMillis(usage[resource])],
  );
  if (amounts.length === 0 || amounts.length < measured.length) return undefined;
  return amounts.reduce((a, b) => a + b, 0);
}
