/** Formats the Targets column of `kubectl get hpa`, such as `cpu: 12%/80%` or `packets: 30/1k (avg)`. */
import type { autoscalingV2 } from '../../object.ts';
import { none } from '../../columns.ts';

type Metric = autoscalingV2.MetricSpec;
type Target = autoscalingV2.MetricTarget;
type Value = autoscalingV2.MetricValueStatus;

const unknown = '<unknown>';
/** The maximum number of metrics to show in the column. Further metrics are summarized as `+ N more...`. */
const shownMax = 2;

function sourceOf(metric: Metric): { readonly name: string; readonly target: Target } | undefined {
  const { resource, containerResource, pods, object, external } = metric;
  const ofResource = resource ?? containerResource;
  if (ofResource) return ofResource;
  const other = pods ?? object ?? external;
  return other && { name: other.metric.name, target: other.target };
}

function currentOf(status: autoscalingV2.MetricStatus | undefined): Value | undefined {
  const source = status?.resource ?? status?.containerResource ?? status?.pods ?? status?.object ?? status?.external;
  return source?.current;
}

function metricText(metric: Metric, current: Value | undefined): string {
  const source = sourceOf(metric);
  if (!source) return `<unknown type>`;
  const { name, target } = source;
  if (target.averageUtilization !== undefined) {
    const now = current?.averageUtilization;
    return `${name}: ${now === undefined ? unknown : `${now}%`}/${target.averageUtilization}%`;
  }
  if (target.averageValue !== undefined)
    return `${name}: ${current?.averageValue ?? unknown}/${target.averageValue} (avg)`;
  return `${name}: ${current?.value ?? unknown}/${target.value ?? ''}`;
}

export function targetsText({ spec, status }: autoscalingV2.HorizontalPodAutoscaler): string {
  const { metrics = [] } = spec;
  if (metrics.length === 0) return none;
  const texts = metrics.map((metric, index) => metricText(metric, currentOf(status?.currentMetrics?.[index])));
  const shown = texts.slice(0, shownMax).join(', ');
  return texts.length > shownMax ? `${shown} + ${texts.length - shownMax} more...` : shown;
}
