/** Defines the PodDisruptionBudget kind, which limits how many of the selected pods may be evicted at the same time. */
import { ageColumn, integerColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, invalidField } from '../../field-error.ts';
import type { IntOrString, PodDisruptionBudget } from '../../object.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { loadModel } from '../../schema/model-of.ts';
import { atMostAll, countOrPercent, knownValue, nonNegative } from '../../validation/checks.ts';
import { validateConditions } from '../../validation/conditions.ts';
import { validateLabelSelector } from '../../validation/label-selector.ts';
import { pathSegmentProblems } from '../../validation/names.ts';

function limitErrors(field: string, value: IntOrString | undefined): readonly FieldError[] {
  return value === undefined ? [] : [...countOrPercent(field, value), ...atMostAll(field, value)];
}

function validateBudget({ spec }: PodDisruptionBudget): readonly FieldError[] {
  const { minAvailable, maxUnavailable, selector, unhealthyPodEvictionPolicy } = spec;
  return [
    ...(minAvailable !== undefined && maxUnavailable !== undefined
      ? [invalidField('spec', spec, 'minAvailable and maxUnavailable cannot be both set')]
      : []),
    ...limitErrors('spec.minAvailable', minAvailable),
    ...limitErrors('spec.maxUnavailable', maxUnavailable),
    ...validateLabelSelector(selector, 'spec.selector'),
    ...knownValue('spec.unhealthyPodEvictionPolicy', unhealthyPodEvictionPolicy, ['AlwaysAllow', 'IfHealthyBudget']),
  ];
}

function limitText(value: IntOrString | undefined): string {
  return value === undefined ? 'N/A' : String(value);
}

export const podDisruptionBudgets = defineKind<PodDisruptionBudget>({
  group: 'policy',
  version: 'v1',
  kind: 'PodDisruptionBudget',
  plural: 'poddisruptionbudgets',
  shortNames: ['pdb'],
  namespaced: true,
  model: loadModel('policy/v1', 'PodDisruptionBudget'),
  nameRule: pathSegmentProblems,
  takesPlainFinalizers: true,
  columns: [
    nameColumn,
    textColumn(
      { name: 'Min Available', description: 'The minimum number of pods that must be available.' },
      ({ spec }) => limitText(spec.minAvailable),
    ),
    textColumn(
      { name: 'Max Unavailable', description: 'The maximum number of pods that may be unavailable.' },
      ({ spec }) => limitText(spec.maxUnavailable),
    ),
    integerColumn(
      { name: 'Allowed Disruptions', description: 'How many pods may be evicted now.' },
      ({ status }) => status?.disruptionsAllowed ?? 0,
    ),
    ageColumn,
  ],
  validate: validateBudget,
  validateStatusUpdate: ({ status }) => [
    ...validateConditions(status?.conditions, 'status.conditions'),
    ...(['disruptionsAllowed', 'currentHealthy', 'desiredHealthy', 'expectedPods'] as const).flatMap((key) =>
      nonNegative(`status.${key}`, status?.[key]),
    ),
  ],
  raisesGeneration: whenFieldChanged('spec'),
  strategy: { allowUnconditionalUpdate: false },
});
