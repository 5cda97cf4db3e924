/**
 * Defines the ReplicationController kind, the predecessor of ReplicaSet. Its selector is a plain label map without
 * match expressions.
 */
import { ageColumn, joinOrNone, labelsText, nameColumn, textColumn, wideOnlyColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, forbidden, invalidField, requiredField, notSupported } from '../../field-error.ts';
import type { ReplicationController } from '../../object.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { defaultPodTemplate, withTemplateLabels } from '../../pod/pod-defaults.ts';
import { validatePodTemplate } from '../../pod/validation/pod-spec.ts';
import { loadModel } from '../../schema/model-of.ts';
import { matchesLabels, requirementsOfMap } from '../../selector/label-selector.ts';
import { nonNegative } from '../../validation/checks.ts';
import { replicaCountColumns, replicaCountErrors } from '../apps/replica-counts.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { scaleSubresource } from '../../write/scale.ts';
import { workloadWarnings } from '../../pod/warnings.ts';

function validateController({ spec }: ReplicationController): readonly FieldError[] {
  const { selector = {}, template } = spec;
  const isEmpty = Object.keys(selector).length === 0;
  const errors = [
    ...nonNegative('spec.minReadySeconds', spec.minReadySeconds),
    ...(isEmpty ? [requiredField('spec.selector')] : []),
    ...nonNegative('spec.replicas', spec.replicas),
  ];
  if (!template) return [...errors, requiredField('spec.template')];
  const labels = template.metadata?.labels ?? {};
  const { restartPolicy = '' } = template.spec;
  return [
    ...errors,
    ...(!isEmpty && !matchesLabels(requirementsOfMap(selector), labels)
      ? [invalidField('spec.template.metadata.labels', labels, '`selector` does not match template `labels`')]
      : []),
    ...validatePodTemplate(template, 'spec.template'),
    ...(restartPolicy === 'Always'
      ? []
      : [notSupported('spec.template.spec.restartPolicy', restartPolicy, ['Always'])]),
    ...(template.spec.activeDeadlineSeconds === undefined
      ? []
      : [
          forbidden(
            'spec.template.spec.activeDeadlineSeconds',
            'activeDeadlineSeconds in ReplicationController is not Supported',
          ),
        ]),
  ];
}

export const replicationControllers = defineKind<ReplicationController>({
  group: '',
  version: 'v1',
  kind: 'ReplicationController',
  plural: 'replicationcontrollers',
  shortNames: ['rc'],
  categories: ['all'],
  namespaced: true,
  model: loadModel('core/v1', 'ReplicationController'),
  storagePrefix: '/registry/controllers/',
  nameRule: dnsSubdomainProblems,
  subresources: [scaleSubresource],
  fieldSelectors: { 'status.replicas': ({ status }) => String(status?.replicas ?? 0) },
  columns: [
    nameColumn,
    ...replicaCountColumns<ReplicationController>(),
    ageColumn,
    wideOnlyColumn(
      textColumn({ name: 'Containers', description: 'The names of the containers in the pod template.' }, ({ spec }) =>
        joinOrNone(spec.template?.spec.containers.map(({ name }) => name)),
      ),
    ),
    wideOnlyColumn(
      textColumn({ name: 'Images', description: 'The images of the containers in the pod template.' }, ({ spec }) =>
        joinOrNone(spec.template?.spec.containers.map(({ image = '' }) => image)),
      ),
    ),
    wideOnlyColumn(
      textColumn(
        { name: 'Selector', description: 'The label selector for the pods that the controller manages.' },
        ({ spec }) => labelsText(spec.selector),
      ),
    ),
  ],
  defaults: (object) => {
    const { template, selector, replicas = 1 } = object.spec;
    const labels = template?.metadata?.labels;
    const chosen = Object.keys(selector ?? {}).length === 0 ? labels : selector;
    return {
      ...object,
      spec: {
        ...object.spec,
        replicas,
        ...(chosen && { selector: chosen }),
        ...(template && { template: defaultPodTemplate(template) }),
      },
    };
  },
  statusDefaults: withTemplateLabels,
  validate: validateController,
  validateStatusUpdate: ({ status }) => replicaCountErrors(status),
  warnings: workloadWarnings('spec.template', ({ spec }) => spec.template, { namesPods: true }),
  raisesGeneration: whenFieldChanged('spec'),
  strategy: { dependents: 'orphaned' },
});
