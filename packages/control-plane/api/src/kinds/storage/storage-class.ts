/** Defines the StorageClass kind, which describes how volumes are provisioned for PersistentVolumeClaims. */
import { ageColumn, booleanColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { duplicateField, type FieldError, requiredField } from '../../field-error.ts';
import type { StorageClass, TopologySelectorTerm } from '../../object.ts';
import { withDefaults } from '../../pod/pod-defaults.ts';
import { loadModel } from '../../schema/model-of.ts';
import { checkEach, knownValue, findRepeatedIndexes } from '../../validation/checks.ts';
import { changeErrors } from '../../validation/declared.ts';
import { invalidAll } from '../../validation/metadata.ts';
import { dnsSubdomainProblems, qualifiedNameProblems } from '../../validation/names.ts';
import { driverErrors, parameterErrors } from './drivers.ts';

const defaultMark = 'storageclass.kubernetes.io/is-default-class';

/**
 * Validates one term of `allowedTopologies`. Each label key may appear only once in a term, and needs at least one
 * value.
 */
function termErrors({ matchLabelExpressions: expressions }: TopologySelectorTerm, path: string): readonly FieldError[] {
  const again = findRepeatedIndexes(expressions, ({ key }) => key);
  return checkEach(expressions, `${path}.matchLabelExpressions`, ({ key, values }, at, index) => {
    const sameValue = findRepeatedIndexes(values, (value) => value);
    return [
      ...(values.length === 0 ? [requiredField(`${at}.values`)] : []),
      ...checkEach(values, `${at}.values`, (value, valuePath, valueIndex) =>
        sameValue.has(valueIndex) ? [duplicateField(valuePath, value)] : [],
      ),
      ...invalidAll(`${at}.key`, key, qualifiedNameProblems(key)),
      ...(again.has(index) ? [duplicateField(`${at}.key`, key)] : []),
    ];
  });
}

/**
 * Returns a canonical string for a topology term, to detect duplicates. The order of the labels and values does not
 * affect the result.
 */
function termText({ matchLabelExpressions: expressions = [] }: TopologySelectorTerm): string {
  return JSON.stringify(expressions.map(({ key, values }) => JSON.stringify([key, values.toSorted()])).toSorted());
}

function validateClass(object: StorageClass): readonly FieldError[] {
  const { provisioner, parameters, reclaimPolicy, volumeBindingMode, allowedTopologies } = object;
  const again = findRepeatedIndexes(allowedTopologies, termText);
  return [
    ...driverErrors('provisioner', provisioner),
    ...parameterErrors(parameters),
    ...knownValue('reclaimPolicy', reclaimPolicy || undefined, ['Delete', 'Retain']),
    ...knownValue('volumeBindingMode', volumeBindingMode, ['Immediate', 'WaitForFirstConsumer']),
    ...checkEach(allowedTopologies, 'allowedTopologies', (term, path, index) => [
      ...termErrors(term, path),
      // An empty term is also reported as a duplicate, as in Kubernetes.
      ...(again.has(index) || !term.matchLabelExpressions ? [duplicateField(`${path}.matchLabelExpressions`, '')] : []),
    ]),
  ];
}

export const storageClasses = defineKind<StorageClass>({
  group: 'storage.k8s.io',
  version: 'v1',
  kind: 'StorageClass',
  plural: 'storageclasses',
  shortNames: ['sc'],
  namespaced: false,
  model: loadModel('storage/v1', 'StorageClass'),
  nameRule: dnsSubdomainProblems,
  columns: [
    {
      ...nameColumn,
      cell: ({ metadata }) =>
        metadata.annotations?.[defaultMark] === 'true' ? `${metadata.name} (default)` : metadata.name,
    },
    textColumn(
      { name: 'Provisioner', description: 'The provisioner that creates the volumes.' },
      ({ provisioner }) => provisioner,
    ),
    textColumn(
      { name: 'ReclaimPolicy', description: 'What happens to a volume when its claim is deleted.' },
      ({ reclaimPolicy = '' }) => reclaimPolicy,
    ),
    textColumn(
      { name: 'VolumeBindingMode', description: 'When volumes are provisioned and bound.' },
      ({ volumeBindingMode = '' }) => volumeBindingMode,
    ),
    booleanColumn(
      { name: 'AllowVolumeExpansion', description: 'Whether volumes may grow.' },
      ({ allowVolumeExpansion = false }) => allowVolumeExpansion,
    ),
    ageColumn,
  ],
  defaults: (object) => withDefaults({ reclaimPolicy: 'Delete', volumeBindingMode: 'Immediate' }, object),
  validate: validateClass,
  validateUpdate: (object, old) => [
    ...validateClass(object),
    ...changeErrors('parameters', object.parameters, old.parameters),
    ...changeErrors('provisioner', object.provisioner, old.provisioner),
    ...changeErrors('reclaimPolicy', object.reclaimPolicy, old.reclaimPolicy),
    ...changeErrors('volumeBindingMode', object.volumeBindingMode, old.volumeBindingMode),
  ],
  strategy: { deleteAnswer: 'object' },
});
