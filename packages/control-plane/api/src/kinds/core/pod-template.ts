/** PodTemplates: templates kept for others to use. */
import { joinOrNone, labelsText, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import type { PodTemplate } from '../../object.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { defaultPodTemplate } from '../../pod/pod-defaults.ts';
import { validatePodTemplate } from '../../pod/validate-pod-spec.ts';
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
    textColumn({ name: 'Containers', description: 'Names of its containers.' }, ({ template }) =>
      joinOrNone(template?.spec.containers.map(({ name }) => name)),
    ),
    textColumn({ name: 'Images', description: 'Images of its containers.' }, ({ template }) =>
      joinOrNone(template?.spec.containers.map(({ image = '' }) => image)),
    ),
    textColumn({ name: 'Pod Labels', description: 'Labels of the pods made from it.' }, ({ template }) =>
      labelsText(template?.metadata?.labels),
    ),
  ],
  defaults: (object) => ({ ...object, template: defaultPodTemplate(object.template ?? { spec: { containers: [] } }) }),
  validate: ({ template }) => (template ? validatePodTemplate(template, 'template') : []),
  warnings: workloadWarnings('template', ({ template }) => template, { namesPods: false }),
  raisesGeneration: whenFieldChanged('template'),
  strategy: { deleteAnswer: 'object' },
});
