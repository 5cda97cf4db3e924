/** Validates HorizontalPodAutoscalers: the scale target, the metrics and the scaling behavior. */
import type { autoscalingV2 } from '../../object.ts';
import { type FieldError, forbidden, invalidField, requiredField, notSupported } from '../../field-error.ts';
import { parseQuantity } from '../../units/quantity.ts';
import { checkEach, requireFormat, knownValue, nonNegative } from '../../validation/checks.ts';
import { dnsLabelProblems, pathSegmentProblems } from '../../validation/names.ts';
import { containerResourceErrors } from '../../validation/resource-names.ts';

type Autoscaler = autoscalingV2.HorizontalPodAutoscaler;
type Metric = autoscalingV2.MetricSpec;
type Target = autoscalingV2.MetricTarget;
type Reference = autoscalingV2.CrossVersionObjectReference;

const stabilizationMaxSeconds = 3600;
const periodMaxSeconds = 1800;

function overZero(field: string, value: number): readonly FieldError[] {
  return value > 0 ? [] : [invalidField(field, value, 'must be greater than zero')];
}

function atMost(field: string, value: number, max: number): readonly FieldError[] {
  return value > max ? [invalidField(field, value, `must be less than or equal to ${max}`)] : [];
}

function policyErrors({ type, value, periodSeconds }: autoscalingV2.HPAScalingPolicy, path: string) {
  return [
    ...knownValue(`${path}.type`, type, ['Percent', 'Pods']),
    ...overZero(`${path}.value`, value),
    ...overZero(`${path}.periodSeconds`, periodSeconds),
    ...atMost(`${path}.periodSeconds`, periodSeconds, periodMaxSeconds),
  ];
}

function rulesErrors(rules: autoscalingV2.HPAScalingRules | undefined, path: string): readonly FieldError[] {
  if (!rules) return [];
  const { policies = [], selectPolicy, stabilizationWindowSeconds: window = 0, tolerance = '0' } = rules;
  const field = `${path}.stabilizationWindowSeconds`;
  return [
    ...(window < 0 ? [invalidField(field, window, 'must be greater than or equal to zero')] : []),
    ...atMost(field, window, stabilizationMaxSeconds),
    ...knownValue(`${path}.selectPolicy`, selectPolicy, ['Disabled', 'Max', 'Min']),
    ...(policies.length === 0 ? [requiredField(`${path}.policies`, 'must specify at least one Policy')] : []),
    ...checkEach(policies, `${path}.policies`, policyErrors),
    ...(parseQuantity(tolerance).nanos < 0n
      ? [invalidField(`${path}.tolerance`, tolerance, 'must be greater than or equal to 0')]
      : []),
  ];
}

function referenceErrors({ kind, name, apiVersion = '' }: Reference, path: string): readonly FieldError[] {
  return [
    ...requireFormat(`${path}.kind`, kind, pathSegmentProblems),
    ...requireFormat(`${path}.name`, name, pathSegmentProblems),
    ...(apiVersion.split('/').length > 2
      ? [invalidField(`${path}.apiVersion`, apiVersion, `unexpected GroupVersion string: ${apiVersion}`)]
      : []),
  ];
}

/**
 * Validates `scaleTargetRef`. Its `apiVersion` must include an API group, except for ReplicationController, the only
 * scalable kind in the core group. Kubernetes before 1.34 did not require a group, so the check is skipped if an update
 * leaves the kind and `apiVersion` unchanged.
 */
function targetReferenceErrors(target: Reference, path: string, old: Reference | undefined): readonly FieldError[] {
  const { kind, apiVersion = '' } = target;
  const isSettled = kind === old?.kind && target.apiVersion === old.apiVersion;
  const needsGroup = !isSettled && kind !== 'ReplicationController' && !apiVersion.includes('/');
  return [
    ...referenceErrors(target, path),
    ...(needsGroup ? [invalidField(`${path}.apiVersion`, apiVersion, 'apiVersion must specify API group')] : []),
  ];
}

function targetErrors(target: Target, path: string): readonly FieldError[] {
  const { type, value, averageValue, averageUtilization: use } = target;
  const amounts = { value, averageValue };
  return [
    ...(type === '' ? [requiredField(`${path}.type`, 'must specify a metric target type')] : []),
    ...(['Utilization', 'Value', 'AverageValue'].includes(type)
      ? []
      : [invalidField(`${path}.type`, type, 'must be either Utilization, Value, or AverageValue')]),
    ...Object.entries(amounts).flatMap(([name, amount]) =>
      amount !== undefined && parseQuantity(amount).nanos <= 0n
        ? [invalidField(`${path}.${name}`, amount, 'must be positive')]
        : [],
    ),
    ...(use !== undefined && use < 1
      ? [invalidField(`${path}.averageUtilization`, use, 'must be greater than 0')]
      : []),
  ];
}

/**
 * Validates the name in a metric's identifier. Every metric has such an identifier, except for Resource and
 * ContainerResource metrics.
 */
function namedErrors(metric: autoscalingV2.MetricIdentifier, path: string): readonly FieldError[] {
  if (metric.name === '') return [requiredField(`${path}.name`, 'must specify a metric name')];
  return requireFormat(`${path}.name`, metric.name, pathSegmentProblems);
}

/**
 * Checks that the target of a resource metric sets exactly one of `averageValue` (an absolute amount) and
 * `averageUtilization` (a percentage of the resource request).
 */
function useErrors({ averageUtilization, averageValue }: Target, path: string): readonly FieldError[] {
  const isNone = averageUtilization === undefined && averageValue === undefined;
  const isBoth = averageUtilization !== undefined && averageValue !== undefined;
  return [
    ...(isNone
      ? [requiredField(`${path}.averageUtilization`, 'must set either a target raw value or a target utilization')]
      : []),
    ...(isBoth
      ? [forbidden(`${path}.averageValue`, 'may not set both a target raw value and a target utilization')]
      : []),
  ];
}

/**
 * Maps each metric type to the one source field that a metric of this type must set. If a metric sets several source
 * fields, only the first in this order is validated.
 */
const sources = {
  Object: 'object',
  External: 'external',
  Pods: 'pods',
  Resource: 'resource',
  ContainerResource: 'containerResource',
} as const;
type Source = (typeof sources)[keyof typeof sources];
const types = Object.keys(sources).toSorted();

function sourceErrors(metric: Metric, source: Source, path: string): readonly FieldError[] {
  const { object, external, pods, resource, containerResource } = metric;
  const at = `${path}.target`;
  const noValue = `${at}.averageValue`;
  const unnamed = (name: string): readonly FieldError[] =>
    name === '' ? [requiredField(`${path}.name`, 'must specify a resource name')] : [];
  switch (source) {
    case 'object':
      if (!object) return [];
      return [
        ...referenceErrors(object.describedObject, `${path}.describedObject`),
        ...namedErrors(object.metric, `${path}.metric`),
        ...targetErrors(object.target, at),
        ...(object.target.value === undefined && object.target.averageValue === undefined
          ? [requiredField(noValue, 'must set either a target value or averageValue')]
          : []),
      ];
    case 'external': {
      if (!external) return [];
      const { value, averageValue } = external.target;
      return [
        ...namedErrors(external.metric, `${path}.metric`),
        ...targetErrors(external.target, at),
        ...(value === undefined && averageValue === undefined
          ? [requiredField(noValue, 'must set either a target value for metric or a per-pod target')]
          : []),
        ...(value !== undefined && averageValue !== undefined
          ? [forbidden(`${at}.value`, 'may not set both a target value for metric and a per-pod target')]
          : []),
      ];
    }
    case 'pods':
      if (!pods) return [];
      return [
        ...namedErrors(pods.metric, `${path}.metric`),
        ...targetErrors(pods.target, at),
        ...(pods.target.averageValue === undefined
          ? [requiredField(noValue, 'must specify a positive target averageValue')]
          : []),
      ];
    case 'resource':
      if (!resource) return [];
      return [...unnamed(resource.name), ...targetErrors(resource.target, at), ...useErrors(resource.target, at)];
    case 'containerResource': {
      if (!containerResource) return [];
      const { name, container, target } = containerResource;
      return [
        ...(name === '' ? unnamed(name) : containerResourceErrors(`${path}.name`, name)),
        ...(container === ''
          ? [requiredField(`${path}.container`, 'must specify a container')]
          : requireFormat(`${path}.container`, container, dnsLabelProblems)),
        ...targetErrors(target, at),
        ...useErrors(target, at),
      ];
    }
  }
}

function metricErrors(metric: Metric, path: string): readonly FieldError[] {
  const { type } = metric;
  const expected = Object.entries(sources).find(([name]) => name === type)?.[1];
  const given = Object.values(sources).filter((source) => metric[source] !== undefined);
  const [first] = given;
  const others = given.length === 1 ? [] : given.filter((source) => source !== expected);
  return [
    ...(type === '' ? [requiredField(`${path}.type`, 'must specify a metric source type')] : []),
    ...(expected ? [] : [notSupported(`${path}.type`, type, types)]),
    ...(first ? sourceErrors(metric, first, `${path}.${first}`) : []),
    ...(expected && metric[expected] === undefined
      ? [requiredField(`${path}.${expected}`, 'must populate information for the given metric source')]
      : []),
    ...others.map((source) => forbidden(`${path}.${source}`, 'must populate the given metric source only')),
  ];
}

export function validateAutoscaler({ spec }: Autoscaler, old?: Autoscaler): readonly FieldError[] {
  const { minReplicas = 1, maxReplicas, scaleTargetRef, metrics, behavior } = spec;
  const field = 'spec.maxReplicas';
  const isDrivenFromOutside = metrics?.some(({ type }) => type === 'Object' || type === 'External') === true;
  return [
    ...(minReplicas < 0 ? [invalidField('spec.minReplicas', minReplicas, 'must be greater than or equal to 0')] : []),
    ...(maxReplicas === 0 ? [requiredField(field)] : []),
    ...(maxReplicas < 0 ? [invalidField(field, maxReplicas, 'must be greater than or equal to 1')] : []),
    ...(maxReplicas < minReplicas
      ? [invalidField(field, maxReplicas, 'must be greater than or equal to `minReplicas`')]
      : []),
    ...targetReferenceErrors(scaleTargetRef, 'spec.scaleTargetRef', old?.spec.scaleTargetRef),
    ...checkEach(metrics, 'spec.metrics', metricErrors),
    ...(minReplicas === 0 && !isDrivenFromOutside
      ? [
          forbidden(
            'spec.metrics',
            'must specify at least one Object or External metric to support scaling to zero replicas',
          ),
        ]
      : []),
    ...rulesErrors(behavior?.scaleUp, 'spec.behavior.scaleUp'),
    ...rulesErrors(behavior?.scaleDown, 'spec.behavior.scaleDown'),
  ];
}

export function validateAutoscalerStatus({ status }: Autoscaler): readonly FieldError[] {
  return (['currentReplicas', 'desiredReplicas'] as const).flatMap((name) =>
    nonNegative(`status.${name}`, status?.[name]),
  );
}
