/** Defines the PodTemplate kind, which stores a pod template as a standalone object. */
import { joinOrNone, labelsText, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import type { PodTemplate } from '../../object.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { defaultPodTemplate } from '../../pod/pod-defaults.ts';
import { validatePodTemplate } from '../../pod/validation/pod-spec.ts';
import { loadModel } from '../../schema/model-of.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { workloadWarnings } from '../../pod/warnings.ts';

export const podTemplates = defineKind<PodTemplate>({
  group: '',
  version: 'v1',
  kind: 'PodTemplate',
  plural: 'podtemplates',
  namespaced: true,
  model: loadModel('core/v1', 'PodTemplate'),
  nameRule: dnsSubdomainProblems,
  checksNameOnCreateOnly: true,
  columns: [
    nameColumn,
    textColumn({ name: 'Containers', description: 'The names of the containers in the template.' }, ({ template }) =>
      joinOrNone(template?.spec.containers.map(({ name }) => name)),
    ),
    textColumn({ name: 'Images', description: 'The images of the containers in the template.' }, ({ template }) =>
      joinOrNone(template?.spec.containers.map(({ image = '' }) => image)),
    ),
    textColumn(
      { name: 'Pod Labels', description: 'The labels of the pods that are created from the template.' },
      ({ template }) => labelsText(template?.metadata?.labels),
    ),
  ],
  defaults: (object) => ({ ...object, template: defaultPodTemplate(object.template ?? { spec: { containers: [] } }) }),
  validate: ({ template }) => (template ? validatePodTemplate(template, 'template') : []),
  warnings: workloadWarnings('template', ({ template }) => template, { namesPods: false }),
  raisesGeneration: whenFieldChanged('template'),
  strategy: { deleteAnswer: 'object' },
});
