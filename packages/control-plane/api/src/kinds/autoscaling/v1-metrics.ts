/**
 * Converts HorizontalPodAutoscaler metrics between autoscaling/v2 and the format in the annotations of autoscaling/v1.
 * The v1 keys are in the order in which Go writes them.
 */
import type { autoscalingV1 as v1, autoscalingV2 as v2 } from '../../object.ts';

function describedToV1({ kind, name, apiVersion }: v2.CrossVersionObjectReference): v1.CrossVersionObjectReference {
  return { kind, name, apiVersion };
}

function useToV1({ name, target }: v2.ResourceMetricSource): v1.ResourceMetricSource {
  return { name, targetAverageUtilization: target.averageUtilization, targetAverageValue: target.averageValue };
}

function useFromV1({ name, targetAverageUtilization: use, targetAverageValue }: v1.ResourceMetricSource) {
  const type = use === undefined ? 'AverageValue' : 'Utilization';
  return { name, target: { type, averageValue: targetAverageValue, averageUtilization: use } };
}

export function metricToV1({
  type,
  object,
  pods,
  resource,
  containerResource,
  external,
}: v2.MetricSpec): v1.MetricSpec {
  return {
    type,
    object: object && {
      target: describedToV1(object.describedObject),
      metricName: object.metric.name,
      targetValue: object.target.value ?? '0',
      selector: object.metric.selector,
      averageValue: object.target.averageValue,
    },
    pods: pods && {
      metricName: pods.metric.name,
      targetAverageValue: pods.target.averageValue ?? '0',
      selector: pods.metric.selector,
    },
    resource: resource && useToV1(resource),
    containerResource: containerResource && { ...useToV1(containerResource), container: containerResource.container },
    external: external && {
      metricName: external.metric.name,
      metricSelector: external.metric.selector,
      targetValue: external.target.value,
      targetAverageValue: external.target.averageValue,
    },
  };
}

export function metricFromV1({
  type,
  object,
  pods,
  resource,
  containerResource,
  external,
}: v1.MetricSpec): v2.MetricSpec {
  return {
    type,
    object: object && {
      describedObject: object.target,
      metric: { name: object.metricName, selector: object.selector },
      target: {
        type: object.averageValue === undefined ? 'Value' : 'AverageValue',
        // v1 always has a `targetValue`. If `averageValue` is also set, a `targetValue` of zero means that it is unset.
        value: object.averageValue !== undefined && object.targetValue === '0' ? undefined : object.targetValue,
        averageValue: object.averageValue,
      },
    },
    pods: pods && {
      metric: { name: pods.metricName, selector: pods.selector },
      target: { type: 'AverageValue', averageValue: pods.targetAverageValue },
    },
    resource: resource && useFromV1(resource),
    containerResource: containerResource && { ...useFromV1(containerResource), container: containerResource.container },
    external: external && {
      metric: { name: external.metricName, selector: external.metricSelector },
      target: {
        type: external.targetValue === undefined ? 'AverageValue' : 'Value',
        value: external.targetValue,
        averageValue: external.targetAverageValue,
      },
    },
  };
}

function currentUseToV1({ name, current }: v2.ResourceMetricStatus): v1.ResourceMetricStatus {
  return {
    name,
    currentAverageUtilization: current.averageUtilization,
    currentAverageValue: current.averageValue ?? '0',
  };
}

function currentUseFromV1({ name, currentAverageUtilization, currentAverageValue }: v1.ResourceMetricStatus) {
  return { name, current: { averageValue: currentAverageValue, averageUtilization: currentAverageUtilization } };
}

export function currentToV1(metric: v2.MetricStatus): v1.MetricStatus {
  const { type, object, pods, resource, containerResource: container, external } = metric;
  return {
    type,
    object: object && {
      target: describedToV1(object.describedObject),
      metricName: object.metric.name,
      currentValue: object.current.value ?? '0',
      selector: object.metric.selector,
      averageValue: object.current.averageValue,
    },
    pods: pods && {
      metricName: pods.metric.name,
      currentAverageValue: pods.current.averageValue ?? '0',
      selector: pods.metric.selector,
    },
    resource: resource && currentUseToV1(resource),
    containerResource: container && { ...currentUseToV1(container), container: container.container },
    external: external && {
      metricName: external.metric.name,
      metricSelector: external.metric.selector,
      currentValue: external.current.value ?? '0',
      currentAverageValue: external.current.averageValue,
    },
  };
}

export function currentFromV1(metric: v1.MetricStatus): v2.MetricStatus {
  const { type, object, pods, resource, containerResource: container, external } = metric;
  return {
    type,
    object: object && {
      describedObject: object.target,
      metric: { name: object.metricName, selector: object.selector },
      current: { value: object.currentValue, averageValue: object.averageValue },
    },
    pods: pods && {
      metric: { name: pods.metricName, selector: pods.selector },
      current: { averageValue: pods.currentAverageValue },
    },
    resource: resource && currentUseFromV1(resource),
    containerResource: container && { ...currentUseFromV1(container), container: container.container },
    external: external && {
      metric: { name: external.metricName, selector: external.metricSelector },
      current: { value: external.currentValue, averageValue: external.currentAverageValue },
    },
  };
}
