/**
 * Defines the HorizontalPodAutoscaler kind, which adjusts a workload's replica count to its load. Objects are stored as
 * autoscaling/v2, and v1 has only some of the fields.
 */
import type { autoscalingV2 } from '../../object.ts';
import { ageColumn, integerColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { withDefaults } from '../../pod/pod-defaults.ts';
import { loadModel } from '../../schema/model-of.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { fromV1, toV1, withoutCarried } from './autoscaler-versions.ts';
import { targetsText } from './autoscaler-targets.ts';
import { validateAutoscaler, validateAutoscalerStatus } from './autoscaler-validation.ts';

type Autoscaler = autoscalingV2.HorizontalPodAutoscaler;
type Metric = autoscalingV2.MetricSpec;

const defaultMetric: Metric = {
  type: 'Resource',
  resource: { name: 'cpu', target: { type: 'Utilization', averageUtilization: 80 } },
};

/**
 * The default scaling rules. Scaling up starts immediately, and every 15 s may double the pods or add four, whichever
 * is more. Scaling down (below) has no rate limit.
 */
const scaleUp = {
  stabilizationWindowSeconds: 0,
  selectPolicy: 'Max',
  policies: [
    { type: 'Pods', value: 4, periodSeconds: 15 },
    { type: 'Percent', value: 100, periodSeconds: 15 },
  ],
};
const scaleDown = { selectPolicy: 'Max', policies: [{ type: 'Percent', value: 100, periodSeconds: 15 }] };

/** Returns the scaling behavior of a HorizontalPodAutoscaler, with defaults applied. */
export function scalingBehavior({ behavior }: Autoscaler['spec']) {
  return {
    scaleUp: withDefaults(scaleUp, behavior?.scaleUp ?? {}),
    // API defaulting leaves the scale-down stabilization window unset, so the controller's default of 300 s is applied
    // here.
    scaleDown: withDefaults({ ...scaleDown, stabilizationWindowSeconds: 300 }, behavior?.scaleDown ?? {}),
  };
}

function defaultAutoscaler(object: Autoscaler): Autoscaler {
  const spec = withDefaults({ minReplicas: 1 }, object.spec);
  const { metrics = [], behavior } = spec;
  return {
    ...object,
    metadata: withoutCarried(object.metadata),
    spec: {
      ...spec,
      metrics: metrics.length === 0 ? [defaultMetric] : metrics,
      ...(behavior && {
        behavior: {
          scaleUp: withDefaults(scaleUp, behavior.scaleUp ?? {}),
          scaleDown: withDefaults(scaleDown, behavior.scaleDown ?? {}),
        },
      }),
    },
  };
}

export const horizontalPodAutoscalers = defineKind<Autoscaler>({
  group: 'autoscaling',
  version: 'v2',
  kind: 'HorizontalPodAutoscaler',
  plural: 'horizontalpodautoscalers',
  shortNames: ['hpa'],
  categories: ['all'],
  namespaced: true,
  model: loadModel('autoscaling/v2', 'HorizontalPodAutoscaler'),
  otherVersions: [
    {
      version: 'v1',
      model: loadModel('autoscaling/v1', 'HorizontalPodAutoscaler'),
      toStored: fromV1,
      fromStored: toV1,
    },
  ],
  nameRule: dnsSubdomainProblems,
  checksNameOnCreateOnly: true,
  columns: [
    nameColumn,
    textColumn(
      { name: 'Reference', description: 'The kind and name of the workload that is scaled.' },
      ({ spec }) => `${spec.scaleTargetRef.kind}/${spec.scaleTargetRef.name}`,
    ),
    textColumn({ name: 'Targets', description: 'The current and the target value of each metric.' }, targetsText),
    textColumn({ name: 'MinPods', description: 'The minimum number of pods.' }, ({ spec }) =>
      String(spec.minReplicas ?? '<unset>'),
    ),
    integerColumn({ name: 'MaxPods', description: 'The maximum number of pods.' }, ({ spec }) => spec.maxReplicas),
    integerColumn(
      { name: 'Replicas', description: 'The current number of pods.' },
      ({ status }) => status?.currentReplicas ?? 0,
    ),
    ageColumn,
  ],
  defaults: defaultAutoscaler,
  validate: validateAutoscaler,
  validateStatusUpdate: validateAutoscalerStatus,
  raisesGeneration: whenFieldChanged('spec'),
});
