/** Defines the ReplicaSet kind, which maintains a given number of identical pods. */
import type { ReplicaSet } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { ageColumn, nameColumn } from '../../columns.ts';
import type { FieldError } from '../../field-error.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { templateColumns } from '../../pod/pod-columns.ts';
import { defaultPodTemplate, withDefaults } from '../../pod/pod-defaults.ts';
import { validateWorkloadTemplate } from '../../pod/validation/template.ts';
import { nonNegative } from '../../validation/checks.ts';
import { checkImmutable } from '../../validation/metadata.ts';
import { scaleSubresource } from '../../write/scale.ts';
import { replicaCountColumns, replicaCountErrors } from './replica-counts.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { workloadWarnings } from '../../pod/warnings.ts';

function validateReplicaSet({ spec }: ReplicaSet): readonly FieldError[] {
  return [
    ...nonNegative('spec.replicas', spec.replicas),
    ...nonNegative('spec.minReadySeconds', spec.minReadySeconds),
    ...validateWorkloadTemplate(spec, 'spec', 'ReplicaSet'),
  ];
}

export const replicaSets = defineKind<ReplicaSet>({
  group: 'apps',
  version: 'v1',
  kind: 'ReplicaSet',
  plural: 'replicasets',
  shortNames: ['rs'],
  categories: ['all'],
  namespaced: true,
  model: loadModel('apps/v1', 'ReplicaSet'),
  nameRule: dnsSubdomainProblems,
  checksNameOnCreateOnly: true,
  subresources: [scaleSubresource],
  fieldSelectors: { 'status.replicas': ({ status }) => String(status?.replicas ?? 0) },
  columns: [nameColumn, ...replicaCountColumns<ReplicaSet>(), ageColumn, ...templateColumns<ReplicaSet>()],
  defaults: (object) => ({
    ...object,
    spec: { ...withDefaults({ replicas: 1 }, object.spec), template: defaultPodTemplate(object.spec.template) },
  }),
  validate: validateReplicaSet,
  validateUpdate: (object, old) => [
    ...validateReplicaSet(object),
    ...checkImmutable('spec.selector', object.spec.selector, old.spec.selector),
  ],
  validateStatusUpdate: ({ status }) => replicaCountErrors(status),
  warnings: workloadWarnings('spec.template', ({ spec }) => spec.template, { namesPods: true }),
  raisesGeneration: whenFieldChanged('spec'),
  strategy: {
    prepareForCreate: (object) => ({ ...object, status: { replicas: 0 } }),
  },
});
