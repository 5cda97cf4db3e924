/**
 * autoscaling/v1 beside v2. v1 knows one metric, the average use of cpu; what else a v2 object says travels in the annotations that
 * Kubernetes uses, so that nothing is lost on the way through a v1 client.
 */
import type { KubeObject, autoscalingV1, autoscalingV2 } from '../../object.ts';

type V1 = autoscalingV1.HorizontalPodAutoscaler;
type V2 = autoscalingV2.HorizontalPodAutoscaler;

const prefix = 'autoscaling.alpha.kubernetes.io/';
const carried = {
  metrics: `${prefix}metrics`,
  behavior: `${prefix}behavior`,
  currentMetrics: `${prefix}current-metrics`,
  conditions: `${prefix}conditions`,
} as const;

function isCpuUse({ type, resource }: autoscalingV2.MetricSpec): boolean {
  return type === 'Resource' && resource?.name === 'cpu' && resource.target.averageUtilization !== undefined;
}

function text(value: readonly unknown[] | object | undefined): string | undefined {
  const isNothing = value === undefined || (Array.isArray(value) && value.length === 0);
  return isNothing ? undefined : JSON.stringify(value);
}

/** Any client may write annotations, so invalid JSON is ignored. */
function parsed(json: string | undefined): unknown {
  if (json === undefined) return undefined;
  try {
    return JSON.parse(json);
  } catch {
    return undefined;
  }
}

function withAnnotations(
  metadata: KubeObject['metadata'],
  added: Readonly<Record<string, string | undefined>>,
): KubeObject['metadata'] {
  const { annotations: _, ...rest } = metadata;
  const all = Object.entries({ ...metadata.annotations, ...added }).filter(([, value]) => value !== undefined);
  return all.length === 0 ? rest : { ...rest, annotations: Object.fromEntries(all) as Record<string, string> };
}

const without = Object.fromEntries(Object.values(carried).map((name) => [name, undefined]));

export function toV1(stored: V2): V1 {
  const { spec, status } = stored;
  const { metrics = [], behavior, ...others } = spec;
  const cpu = metrics.find(isCpuUse);
  const current = status?.currentMetrics?.find(({ resource }) => resource?.name === 'cpu');
  const { currentMetrics = [], conditions = [], currentReplicas = 0, ...counts } = status ?? { desiredReplicas: 0 };
  const metadata = withAnnotations(stored.metadata, {
    [carried.metrics]: text(metrics.filter((metric) => metric !== cpu)),
    [carried.behavior]: text(behavior),
    [carried.currentMetrics]: text(currentMetrics.filter((metric) => metric !== current)),
    [carried.conditions]: text(conditions),
  });
  return {
    apiVersion: 'autoscaling/v1',
    kind: 'HorizontalPodAutoscaler',
    metadata,
    spec: { ...others, targetCPUUtilizationPercentage: cpu?.resource?.target.averageUtilization },
    ...(status && {
      status: {
        ...counts,
        currentReplicas,
        currentCPUUtilizationPercentage: current?.resource?.current.averageUtilization,
      },
    }),
  };
}

export function fromV1(object: KubeObject): V2 {
  const { metadata, spec, status } = object as V1;
  const { targetCPUUtilizationPercentage: percent, ...others } = spec;
  const annotations = metadata.annotations ?? {};
  const list = <T>(name: string): readonly T[] => {
    const value = parsed(annotations[name]);
    return Array.isArray(value) ? (value as readonly T[]) : [];
  };
  const behavior = parsed(annotations[carried.behavior]) as autoscalingV2.HorizontalPodAutoscalerBehavior | undefined;
  const cpu: autoscalingV2.MetricSpec = {
    type: 'Resource',
    resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization: percent } },
  };
  const metrics = [...(percent === undefined ? [] : [cpu]), ...list<autoscalingV2.MetricSpec>(carried.metrics)];
  const { currentCPUUtilizationPercentage: use, ...counts } = status ?? { currentReplicas: 0, desiredReplicas: 0 };
  const currentCpu: autoscalingV2.MetricStatus = {
    type: 'Resource',
    resource: { name: 'cpu', current: { averageUtilization: use } },
  };
  const currentMetrics = [
    ...(use === undefined ? [] : [currentCpu]),
    ...list<autoscalingV2.MetricStatus>(carried.currentMetrics),
  ];
  const conditions = list<autoscalingV2.HorizontalPodAutoscalerCondition>(carried.conditions);
  return {
    apiVersion: 'autoscaling/v2',
    kind: 'HorizontalPodAutoscaler',
    metadata: withAnnotations(metadata, without),
    spec: { ...others, ...(metrics.length > 0 && { metrics }), ...(behavior && { behavior }) },
    ...(status && {
      status: {
        ...counts,
        currentMetrics,
        ...(conditions.length > 0 && { conditions }),
      },
    }),
  };
}
