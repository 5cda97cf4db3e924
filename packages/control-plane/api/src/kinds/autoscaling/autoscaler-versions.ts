/**
 * Converts HorizontalPodAutoscalers between autoscaling/v1 and v2. v1 supports only one metric, average CPU
 * utilization. The other fields of a v2 object are stored in the same annotations that Kubernetes uses, so that nothing
 * is lost when a v1 client reads and writes the object.
 */
import { isRecord } from '@flotilla/base';
import type { KubeObject, autoscalingV1, autoscalingV2 } from '../../object.ts';
import { decode } from '../../schema/decode.ts';
import { loadModel } from '../../schema/model-of.ts';
import type { Model } from '../../schema/schema.ts';
import { currentFromV1, currentToV1, metricFromV1, metricToV1 } from './v1-metrics.ts';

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

/**
 * A `JSON.parse` reviver that lowercases the first letter of each key. Kubernetes writes the keys in the behavior
 * annotation capitalized, and Go ignores case when it reads them.
 */
function withSmallKeys(_: string, value: unknown): unknown {
  if (!isRecord(value)) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [key.replace(/^./u, (first) => first.toLowerCase()), inner]),
  );
}

/**
 * Decodes an annotation with `read`. Returns undefined if the annotation is missing or invalid, because any client can
 * write anything into an annotation.
 */
function parsed<T>(json: string | undefined, read: (json: string) => T): T | undefined {
  try {
    return json === undefined ? undefined : read(json);
  } catch {
    return undefined;
  }
}

function parsedList<T>(json: string | undefined, model: Model<T>): readonly T[] | undefined {
  return parsed(json, (text) => (JSON.parse(text) as readonly unknown[]).map((item) => decode(model, item).object));
}

/**
 * Decodes the v1 behavior annotation. Scaling rules without policies get an empty list of policies, so that the default
 * policies are not applied to them.
 */
function behaviorFromV1(json: string): autoscalingV2.HorizontalPodAutoscalerBehavior | undefined {
  const model = loadModel('autoscaling/v2', 'HorizontalPodAutoscalerBehavior');
  const { scaleUp, scaleDown } = decode(model, JSON.parse(json, withSmallKeys)).object;
  if (!scaleUp && !scaleDown) return undefined;
  return { scaleUp: scaleUp && { policies: [], ...scaleUp }, scaleDown: scaleDown && { policies: [], ...scaleDown } };
}

function rulesToV1(rules: autoscalingV2.HPAScalingRules | undefined): object | null {
  if (!rules) return null;
  return {
    StabilizationWindowSeconds: rules.stabilizationWindowSeconds ?? null,
    SelectPolicy: rules.selectPolicy ?? null,
    Policies:
      rules.policies?.map(({ type, value, periodSeconds }) => ({
        Type: type,
        Value: value,
        PeriodSeconds: periodSeconds,
      })) ?? null,
    Tolerance: rules.tolerance ?? null,
  };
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

/** Removes the annotations in which v1 objects carry v2 fields. They have no meaning on a v2 object. */
export function withoutCarried(metadata: KubeObject['metadata']): KubeObject['metadata'] {
  return withAnnotations(metadata, without);
}

export function toV1(stored: V2): V1 {
  const { spec, status } = stored;
  const { metrics = [], behavior, ...others } = spec;
  const { currentMetrics = [], conditions = [], currentReplicas = 0, ...counts } = status ?? { desiredReplicas: 0 };
  const current = currentMetrics.findLast(({ resource }) => resource?.name === 'cpu');
  const metadata = withAnnotations(stored.metadata, {
    [carried.metrics]: text(metrics.filter((metric) => !isCpuUse(metric)).map(metricToV1)),
    [carried.behavior]: text(
      behavior && { ScaleUp: rulesToV1(behavior.scaleUp), ScaleDown: rulesToV1(behavior.scaleDown) },
    ),
    [carried.currentMetrics]: text(currentMetrics.map(currentToV1)),
    [carried.conditions]: text(
      conditions.map(({ type, status: holds, lastTransitionTime = null, reason, message }) => ({
        type,
        status: holds,
        lastTransitionTime,
        reason,
        message,
      })),
    ),
  });
  return {
    apiVersion: 'autoscaling/v1',
    kind: 'HorizontalPodAutoscaler',
    metadata,
    spec: { ...others, targetCPUUtilizationPercentage: metrics.find(isCpuUse)?.resource?.target.averageUtilization },
    ...(status && {
      status: {
        ...counts,
        currentReplicas,
        currentCPUUtilizationPercentage: current?.resource?.current.averageUtilization,
      },
    }),
  };
}

function statusFromV1({ metadata, status }: V1): NonNullable<V2['status']> {
  const { annotations = {} } = metadata;
  const {
    currentCPUUtilizationPercentage: use,
    currentReplicas,
    ...counts
  } = status ?? { currentReplicas: 0, desiredReplicas: 0 };
  // `averageValue` is set to zero because the annotation in which a v1 object carries its current metrics always has
  // this field. Otherwise a second round trip through v1 would add the field and so change the object.
  const cpu = { type: 'Resource', resource: { name: 'cpu', current: { averageUtilization: use, averageValue: '0' } } };
  const all = parsedList(annotations[carried.currentMetrics], loadModel('autoscaling/v1', 'MetricStatus'));
  const conditions = parsedList(
    annotations[carried.conditions],
    loadModel('autoscaling/v2', 'HorizontalPodAutoscalerCondition'),
  );
  return {
    ...counts,
    ...(currentReplicas !== 0 && { currentReplicas }),
    currentMetrics: all?.map(currentFromV1) ?? (use === undefined ? [] : [cpu]),
    ...(conditions?.length && { conditions }),
  };
}

export function fromV1(object: KubeObject): V2 {
  const { metadata, spec, status } = object as V1;
  const { targetCPUUtilizationPercentage: percent, ...others } = spec;
  const { annotations = {} } = metadata;
  const behavior = parsed(annotations[carried.behavior], behaviorFromV1);
  const cpu = {
    type: 'Resource',
    resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization: percent } },
  };
  const metrics = [
    ...(parsedList(annotations[carried.metrics], loadModel('autoscaling/v1', 'MetricSpec')) ?? []).map(metricFromV1),
    ...(percent === undefined ? [] : [cpu]),
  ];
  return {
    apiVersion: 'autoscaling/v2',
    kind: 'HorizontalPodAutoscaler',
    metadata: withoutCarried(metadata),
    spec: { ...others, ...(metrics.length > 0 && { metrics }), ...(behavior && { behavior }) },
    ...(status && { status: statusFromV1(object as V1) }),
  };
}
