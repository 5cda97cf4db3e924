/** Defines the PriorityClass kind, which maps a name to a pod priority. */
import { ageColumn, booleanColumn, integerColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, forbidden } from '../../field-error.ts';
import type { PriorityClass } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { requireOneOf } from '../../validation/checks.ts';
import { checkImmutable } from '../../validation/metadata.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';

export const userPriorityMax = 1_000_000_000;
/** The built-in system PriorityClasses and their values, which are above the maximum for user-defined classes. */
const systemClasses: Readonly<Record<string, number>> = {
  'system-cluster-critical': 2_000_000_000,
  'system-node-critical': 2_000_001_000,
};

const systemPrefix = 'system-';

/** Returns the reason why a PriorityClass does not match a built-in system class, or undefined if it matches. */
function strangeness({ metadata: { name }, value, globalDefault = false }: PriorityClass): string | undefined {
  const known = systemClasses[name];
  if (known === undefined) return `${name} is not a known system priority class`;
  if (known !== value) return `value of ${name} PriorityClass must be ${known}`;
  return globalDefault ? `globalDefault of ${name} PriorityClass must be false` : undefined;
}

function levelErrors(object: PriorityClass): readonly FieldError[] {
  const { metadata, value } = object;
  if (!metadata.name.startsWith(systemPrefix)) {
    return value > userPriorityMax
      ? [forbidden('value', `maximum allowed value of a user defined priority is ${userPriorityMax}`)]
      : [];
  }
  const problem = strangeness(object);
  const reserved = `priority class names with '${systemPrefix}' prefix are reserved for system use only. error: `;
  return problem === undefined ? [] : [forbidden('metadata.name', reserved + problem)];
}

function validateClass(object: PriorityClass): readonly FieldError[] {
  return [
    ...levelErrors(object),
    ...requireOneOf('preemptionPolicy', object.preemptionPolicy, ['PreemptLowerPriority', 'Never']),
  ];
}

export const priorityClasses = defineKind<PriorityClass>({
  group: 'scheduling.k8s.io',
  version: 'v1',
  kind: 'PriorityClass',
  plural: 'priorityclasses',
  shortNames: ['pc'],
  namespaced: false,
  model: loadModel('scheduling/v1', 'PriorityClass'),
  nameRule: dnsSubdomainProblems,
  checksNameOnCreateOnly: true,
  columns: [
    nameColumn,
    integerColumn(
      { name: 'Value', description: 'The priority of the pods. A higher value means a higher priority.' },
      ({ value }) => value,
    ),
    booleanColumn(
      { name: 'Global-Default', description: 'Whether this is the default for pods without a priorityClassName.' },
      ({ globalDefault = false }) => globalDefault,
    ),
    ageColumn,
    textColumn(
      { name: 'PreemptionPolicy', description: 'Whether pods of this class may preempt pods of lower priority.' },
      ({ preemptionPolicy = '' }) => preemptionPolicy,
    ),
  ],
  defaults: (object) => ({ ...object, preemptionPolicy: object.preemptionPolicy ?? 'PreemptLowerPriority' }),
  validate: validateClass,
  validateUpdate: (object, old) => [
    ...(object.value === old.value ? [] : [forbidden('value', 'may not be changed in an update.')]),
    ...checkImmutable('preemptionPolicy', object.preemptionPolicy, old.preemptionPolicy),
  ],
  // The generation of a PriorityClass is never incremented, so it stays at 1.
  raisesGeneration: () => false,
});
