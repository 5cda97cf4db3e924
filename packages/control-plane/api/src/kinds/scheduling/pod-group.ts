/** Defines the PodGroup kind: pods that are scheduled together. A pod names its group in `spec.schedulingGroup`. */
import { ageColumn, nameColumn, none, textColumn } from '../../columns.ts';
import type { FieldError } from '../../field-error.ts';
import type { PodGroup } from '../../object.ts';
import { withResetMetadata } from '../../object-rules.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { loadModel } from '../../schema/model-of.ts';
import { requireFormat } from '../../validation/checks.ts';
import { validateConditions } from '../../validation/conditions.ts';
import { changedFieldErrors } from '../../validation/declared.ts';
import { dnsLabelProblems, dnsSubdomainProblems } from '../../validation/names.ts';
import { groupErrors, groupUpdateErrors, groupsShared } from './group-rules.ts';

function statusText({ status }: PodGroup): string {
  const condition = (wanted: string) => status?.conditions?.findLast(({ type }) => type === wanted);
  const disruption = condition('DisruptionTarget');
  if (disruption) return disruption.reason;
  const scheduled = condition('PodGroupInitiallyScheduled');
  if (!scheduled) return 'Pending';
  return scheduled.status === 'True' ? 'Scheduled' : 'Unschedulable';
}

function workloadRefErrors({ workloadRef }: PodGroup['spec']): readonly FieldError[] {
  if (!workloadRef) return [];
  return [
    ...requireFormat('spec.workloadRef.workloadName', workloadRef.workloadName, dnsSubdomainProblems),
    ...requireFormat('spec.workloadRef.templateName', workloadRef.templateName, dnsLabelProblems),
  ];
}

export const podGroups = defineKind<PodGroup>({
  ...groupsShared,
  kind: 'PodGroup',
  plural: 'podgroups',
  model: loadModel('scheduling/v1beta1', 'PodGroup'),
  columns: [
    nameColumn,
    textColumn({ name: 'Policy', description: 'Whether the pods are scheduled as a gang.' }, ({ spec }) =>
      spec.schedulingPolicy.gang ? 'Gang' : 'Basic',
    ),
    textColumn(
      { name: 'Workload', description: 'The Workload that the group was made from.' },
      ({ spec }) => spec.workloadRef?.workloadName ?? none,
    ),
    textColumn({ name: 'Status', description: 'Whether the group has been scheduled or disrupted.' }, statusText),
    ageColumn,
  ],
  defaults: (object) =>
    object.spec.disruptionMode ? object : { ...object, spec: { ...object.spec, disruptionMode: { single: {} } } },
  validate: ({ spec }) => [...workloadRefErrors(spec), ...groupErrors(spec, 'spec')],
  validateUpdate: ({ spec }, old) => [
    ...changedFieldErrors('spec', { value: spec, old: old.spec }, ['workloadRef']),
    ...groupUpdateErrors(spec, old.spec, 'spec'),
  ],
  validateStatusUpdate: ({ status }) => validateConditions(status?.conditions, 'status.conditions'),
  strategy: { allowUnconditionalUpdate: false, statusKeeps: [['metadata']], prepareForStatusUpdate: withResetMetadata },
});
