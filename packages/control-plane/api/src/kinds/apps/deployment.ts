/** Defines the Deployment kind, which replaces its pods gradually when its pod template changes. */
import type { Deployment, DeploymentStrategy, RollingUpdateDeployment } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { ageColumn, integerColumn, nameColumn, textColumn } from '../../columns.ts';
import { forbidden, invalidField, requiredField, notSupported, type FieldError } from '../../field-error.ts';
import { parsePercent } from '../../units/int-or-percent.ts';
import { deepEqual } from '../../object-rules.ts';
import { templateColumns } from '../../pod/pod-columns.ts';
import { defaultPodTemplate, withDefaults } from '../../pod/pod-defaults.ts';
import { validateWorkloadTemplate } from '../../pod/validation/template.ts';
import { atMostAll, countOrPercent, nonNegative } from '../../validation/checks.ts';
import { checkImmutable } from '../../validation/metadata.ts';
import { scaleSubresource } from '../../write/scale.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { replicaCountErrors } from './replica-counts.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { workloadWarnings } from '../../pod/warnings.ts';

const quarter = '25%';

function defaultStrategy({ type = 'RollingUpdate', rollingUpdate }: DeploymentStrategy): DeploymentStrategy {
  if (type !== 'RollingUpdate') return { type, ...(rollingUpdate && { rollingUpdate }) };
  return { type, rollingUpdate: withDefaults({ maxUnavailable: quarter, maxSurge: quarter }, rollingUpdate ?? {}) };
}

function defaultDeployment(object: Deployment): Deployment {
  const { spec } = object;
  const defaulted = withDefaults({ replicas: 1, revisionHistoryLimit: 10, progressDeadlineSeconds: 600 }, spec);
  return {
    ...object,
    spec: { ...defaulted, strategy: defaultStrategy(spec.strategy), template: defaultPodTemplate(spec.template) },
  };
}

function validateRollingUpdate(
  { maxUnavailable = 0, maxSurge = 0 }: RollingUpdateDeployment,
  path: string,
): readonly FieldError[] {
  const nothingMoves = [maxUnavailable, maxSurge].every((value) => value === 0 || parsePercent(value) === 0);
  return [
    ...countOrPercent(`${path}.maxUnavailable`, maxUnavailable),
    ...countOrPercent(`${path}.maxSurge`, maxSurge),
    ...(nothingMoves
      ? [invalidField(`${path}.maxUnavailable`, maxUnavailable, 'may not be 0 when `maxSurge` is 0')]
      : []),
    ...atMostAll(`${path}.maxUnavailable`, maxUnavailable),
  ];
}

function validateStrategy({ type = '', rollingUpdate }: DeploymentStrategy, path: string): readonly FieldError[] {
  const at = `${path}.rollingUpdate`;
  switch (type) {
    case 'Recreate':
      return rollingUpdate ? [forbidden(at, "may not be specified when strategy `type` is 'Recreate'")] : [];
    case 'RollingUpdate':
      if (!rollingUpdate) return [requiredField(at, 'this should be defaulted and never be nil')];
      return validateRollingUpdate(rollingUpdate, at);
    default:
      // The error shows the value with Go's field names, as Kubernetes prints it.
      return [notSupported(path, { Type: type, RollingUpdate: null }, ['Recreate', 'RollingUpdate'])];
  }
}

function validateDeployment({ spec }: Deployment): readonly FieldError[] {
  const { progressDeadlineSeconds: deadline, minReadySeconds = 0 } = spec;
  const tooEarly = deadline !== undefined && deadline <= minReadySeconds;
  return [
    ...nonNegative('spec.replicas', spec.replicas),
    ...validateWorkloadTemplate(spec, 'spec', 'ReplicaSet'),
    ...validateStrategy(spec.strategy, 'spec.strategy'),
    ...nonNegative('spec.minReadySeconds', minReadySeconds),
    ...nonNegative('spec.revisionHistoryLimit', spec.revisionHistoryLimit),
    ...nonNegative('spec.progressDeadlineSeconds', deadline),
    ...(tooEarly
      ? [invalidField('spec.progressDeadlineSeconds', deadline, 'must be greater than minReadySeconds')]
      : []),
  ];
}

export const deployments = defineKind<Deployment>({
  group: 'apps',
  version: 'v1',
  kind: 'Deployment',
  plural: 'deployments',
  shortNames: ['deploy'],
  categories: ['all'],
  namespaced: true,
  model: loadModel('apps/v1', 'Deployment'),
  nameRule: dnsSubdomainProblems,
  checksNameOnCreateOnly: true,
  subresources: [scaleSubresource],
  columns: [
    nameColumn,
    textColumn(
      { name: 'Ready', description: 'The number of ready pods, out of the desired number.' },
      ({ spec, status }) => `${status?.readyReplicas ?? 0}/${spec.replicas ?? 0}`,
    ),
    integerColumn(
      { name: 'Up-to-date', description: 'The number of pods that have the latest template.' },
      ({ status }) => status?.updatedReplicas ?? 0,
    ),
    integerColumn(
      { name: 'Available', description: 'The number of pods that have been ready for minReadySeconds.' },
      ({ status }) => status?.availableReplicas ?? 0,
    ),
    ageColumn,
    ...templateColumns<Deployment>(),
  ],
  defaults: defaultDeployment,
  validate: validateDeployment,
  validateUpdate: (object, old) => [
    ...validateDeployment(object),
    ...checkImmutable('spec.selector', object.spec.selector, old.spec.selector),
  ],
  validateStatusUpdate: ({ status }, old) => replicaCountErrors(status, old.status),
  warnings: workloadWarnings('spec.template', ({ spec }) => spec.template, { namesPods: true }),
  // A Deployment's annotations are copied to its ReplicaSets, so a change of the annotations also increments the
  // generation.
  raisesGeneration: (object, old) =>
    !deepEqual(object.spec, old.spec) || !deepEqual(object.metadata.annotations, old.metadata.annotations),
  strategy: {
    statusKeeps: [['metadata', 'labels']],
    prepareForStatusUpdate: (object, { metadata }) => ({
      ...object,
      metadata: { ...object.metadata, labels: metadata.labels },
    }),
  },
});
