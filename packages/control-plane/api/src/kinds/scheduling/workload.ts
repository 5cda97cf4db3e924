/** Defines the Workload kind, which has the templates from which a workload's controller makes its PodGroups. */
import { type FieldError, duplicateField, forbidden, invalidField, tooMany } from '../../field-error.ts';
import type { PodGroupTemplate, Workload } from '../../object.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { loadModel } from '../../schema/model-of.ts';
import { checkEach, optionalFormatted, requireFormat } from '../../validation/checks.ts';
import { changedFieldErrors, unionErrors } from '../../validation/declared.ts';
import { dnsLabelProblems, dnsSubdomainProblems, pathSegmentProblems } from '../../validation/names.ts';
import { groupErrors, groupUpdateErrors, groupsShared } from './group-rules.ts';

type Spec = Workload['spec'];

const templatesMax = 8;
const templatesPath = 'spec.podGroupTemplates';

function controllerErrors({ controllerRef }: Spec): readonly FieldError[] {
  if (!controllerRef) return [];
  return [
    ...optionalFormatted('spec.controllerRef.apiGroup', controllerRef.apiGroup, dnsSubdomainProblems),
    ...requireFormat('spec.controllerRef.kind', controllerRef.kind, pathSegmentProblems),
    ...requireFormat('spec.controllerRef.name', controllerRef.name, pathSegmentProblems),
  ];
}

/** Checks the rules that span all templates. */
function specErrors(spec: Spec): readonly FieldError[] {
  const [first, ...others] = spec.podGroupTemplates;
  const isMixed = others.some(
    ({ priority, priorityClassName }) => priority !== first?.priority || priorityClassName !== first?.priorityClassName,
  );
  return [
    ...(isMixed ? [invalidField('spec', null, 'detected multiple priority configurations')] : []),
    ...unionErrors('spec', { podGroupTemplates: first, compositePodGroupTemplates: undefined }, [
      'podGroupTemplates',
      'compositePodGroupTemplates',
    ]),
  ];
}

function templatesErrors(
  templates: readonly PodGroupTemplate[],
  check: (template: PodGroupTemplate, path: string) => readonly FieldError[],
): readonly FieldError[] {
  if (templates.length > templatesMax) return [tooMany(templatesPath, templates.length, templatesMax)];
  return checkEach(templates, templatesPath, (template, at, index) => [
    ...(templates.findIndex(({ name }) => name === template.name) < index
      ? [duplicateField(at, { ...template, schedulingConstraints: template.schedulingConstraints ?? null })]
      : []),
    ...check(template, at),
  ]);
}

function templatesUpdateErrors({ podGroupTemplates: templates }: Spec, old: Spec): readonly FieldError[] {
  const before = new Map(old.podGroupTemplates.map((template) => [template.name, template]));
  const names = new Set(templates.map(({ name }) => name));
  const changes = [
    ...checkEach(templates, templatesPath, ({ name }, at) =>
      before.has(name) ? [] : [forbidden(at, 'item may not be added')],
    ),
    ...([...before.keys()].every((name) => names.has(name))
      ? []
      : [forbidden(templatesPath, 'item may not be removed')]),
  ];
  if (changes.length > 0) return changes;
  return templatesErrors(templates, (template, at) =>
    groupUpdateErrors(template, before.get(template.name) ?? template, at),
  );
}

export const workloads = defineKind<Workload>({
  ...groupsShared,
  kind: 'Workload',
  plural: 'workloads',
  model: loadModel('scheduling/v1beta1', 'Workload'),
  validate: ({ spec }) => [
    ...specErrors(spec),
    ...controllerErrors(spec),
    ...templatesErrors(spec.podGroupTemplates, (template, at) => [
      ...requireFormat(`${at}.name`, template.name, dnsLabelProblems),
      ...groupErrors(template, at),
    ]),
  ],
  validateUpdate: ({ spec }, old) => [
    ...specErrors(spec),
    ...changedFieldErrors('spec', { value: spec, old: old.spec }, ['controllerRef']),
    ...templatesUpdateErrors(spec, old.spec),
  ],
  strategy: { allowUnconditionalUpdate: false },
});
