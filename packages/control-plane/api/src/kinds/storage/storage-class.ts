/** StorageClasses: how volumes are made for claims. */
import { ageColumn, booleanColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { duplicate, type FieldError, missing } from '../../field-error.ts';
import type { StorageClass, TopologySelectorTerm } from '../../object.ts';
import { withDefaults } from '../../pod/pod-defaults.ts';
import { loadModel } from '../../schema/model-of.ts';
import { each, knownValue, repeated } from '../../validation/checks.ts';
import { immutable, invalidAll } from '../../validation/metadata.ts';
import { dnsSubdomainProblems, qualifiedNameProblems } from '../../validation/names.ts';
import { driverErrors, parameterErrors } from './drivers.ts';

const defaultMark = 'storageclass.kubernetes.io/is-default-class';

/** A term says where volumes may lie: each label stands in a term once, with at least one value. */
function termErrors({ matchLabelExpressions: expressions }: TopologySelectorTerm, path: string): readonly FieldError[] {
  const again = repeated(expressions, ({ key }) => key);
  return each(expressions, `${path}.matchLabelExpressions`, ({ key, values }, at, index) => {
    const sameValue = repeated(values, (value) => value);
    return [
      ...(values.length === 0 ? [missing(`${at}.values`)] : []),
      ...each(values, `${at}.values`, (value, valuePath, valueIndex) =>
        sameValue.has(valueIndex) ? [duplicate(valuePath, value)] : [],
      ),
      ...invalidAll(`${at}.key`, key, qualifiedNameProblems(key)),
      ...(again.has(index) ? [duplicate(`${at}.key`, key)] : []),
    ];
  });
}

/** The same text for two terms that differ only in the order of their labels and values. */
function termText({ matchLabelExpressions: expressions = [] }: TopologySelectorTerm): string {
  return JSON.stringify(expressions.map(({ key, values }) => JSON.stringify([key, values.toSorted()])).toSorted());
}

function validateClass(object: StorageClass): readonly FieldError[] {
  const { provisioner, parameters, reclaimPolicy, volumeBindingMode, allowedTopologies } = object;
  const again = repeated(allowedTopologies, termText);
  return [
    ...driverErrors('provisioner', provisioner),
    ...parameterErrors(parameters),
    ...knownValue('reclaimPolicy', reclaimPolicy || undefined, ['Delete', 'Retain']),
    ...knownValue('volumeBindingMode', volumeBindingMode, ['Immediate', 'WaitForFirstConsumer']),
    ...each(allowedTopologies, 'allowedTopologies', (term, path, index) => [
      ...termErrors(term, path),
      // Kubernetes calls an empty term a duplicate too.
      ...(again.has(index) || !term.matchLabelExpressions ? [duplicate(`${path}.matchLabelExpressions`, '')] : []),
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
    textColumn({ name: 'Provisioner', description: 'Who makes its volumes.' }, ({ provisioner }) => provisioner),
    textColumn(
      { name: 'ReclaimPolicy', description: 'What becomes of a volume whose claim is gone.' },
      ({ reclaimPolicy = '' }) => reclaimPolicy,
    ),
    textColumn(
      { name: 'VolumeBindingMode', description: 'When volumes are made.' },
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
    ...immutable('parameters', object.parameters, old.parameters),
    ...immutable('provisioner', object.provisioner, old.provisioner),
    ...immutable('reclaimPolicy', object.reclaimPolicy, old.reclaimPolicy),
    ...immutable('volumeBindingMode', object.volumeBindingMode, old.volumeBindingMode),
  ],
  strategy: { deleteAnswer: 'object' },
});
