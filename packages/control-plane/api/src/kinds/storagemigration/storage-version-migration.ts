/**
 * Defines the StorageVersionMigration kind, which asks a controller to rewrite every object of one resource in the
 * current storage version and with the current encryption key.
 */
import { nameColumn, textColumn } from '../../columns.ts';
import { type FieldError, invalidField, requiredField } from '../../field-error.ts';
import type { StorageVersionMigration } from '../../object.ts';
import { withResetMetadata } from '../../object-rules.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { loadModel } from '../../schema/model-of.ts';
import { validateConditions } from '../../validation/conditions.ts';
import { checkImmutable } from '../../validation/metadata.ts';
import { dns1035LabelProblems, dnsSubdomainProblems } from '../../validation/names.ts';

function has({ status }: StorageVersionMigration, wanted: string): boolean {
  return status?.conditions?.find(({ type }) => type === wanted)?.status === 'True';
}

function resourceErrors({ spec }: StorageVersionMigration): readonly FieldError[] {
  const { group, resource } = spec.resource;
  const joined = (field: string, value: string, problems: readonly string[]): readonly FieldError[] =>
    problems.length === 0 ? [] : [invalidField(`spec.resource.${field}`, value, problems.join(','))];
  return [
    ...(resource === ''
      ? [requiredField('spec.resource.resource', 'resource is required to be set')]
      : joined('resource', resource, dns1035LabelProblems(resource))),
    ...(group === '' ? [] : joined('group', group, dnsSubdomainProblems(group))),
  ];
}

function validateStatusUpdate(object: StorageVersionMigration, old: StorageVersionMigration): readonly FieldError[] {
  const { conditions, resourceVersion = '' } = object.status ?? {};
  const versionField = 'status.resourceVersion';
  const isTakenBack = (type: string): boolean => has(old, type) && !has(object, type);
  const problems = [
    has(object, 'Succeeded') &&
      has(object, 'Failed') &&
      'Both success and failed conditions cannot be true at the same time',
    isTakenBack('Succeeded') && 'Success condition cannot be set to false once it is true',
    isTakenBack('Failed') && 'Failed condition cannot be set to false once it is true',
  ];
  return [
    ...(/^([1-9]\d*)?$/u.test(resourceVersion)
      ? []
      : [invalidField(versionField, resourceVersion, `resource version is not well formed: ${resourceVersion}`)]),
    ...validateConditions(conditions, 'status.conditions'),
    ...(old.status?.resourceVersion ? checkImmutable(versionField, resourceVersion, old.status.resourceVersion) : []),
    ...problems.flatMap((problem) => (problem ? [invalidField('status.conditions', conditions, problem)] : [])),
  ];
}

export const storageVersionMigrations = defineKind<StorageVersionMigration>({
  group: 'storagemigration.k8s.io',
  version: 'v1',
  kind: 'StorageVersionMigration',
  plural: 'storageversionmigrations',
  namespaced: false,
  model: loadModel('storagemigration/v1', 'StorageVersionMigration'),
  nameRule: dnsSubdomainProblems,
  columns: [
    { ...nameColumn, format: '' },
    textColumn({ name: 'Resource', description: 'The resource whose objects are rewritten.' }, ({ spec }) =>
      [spec.resource.resource, spec.resource.group].filter(Boolean).join('.'),
    ),
    textColumn(
      { name: 'Status', description: 'Running, Succeeded or Failed.' },
      ({ status }) =>
        status?.conditions?.findLast((one) => one.status === 'True' && /^(Running|Succeeded|Failed)$/u.test(one.type))
          ?.type ?? 'Unknown',
    ),
  ],
  validate: resourceErrors,
  validateUpdate: (object, old) => [...resourceErrors(object), ...checkImmutable('spec', object.spec, old.spec)],
  validateStatusUpdate,
  strategy: { allowUnconditionalUpdate: false, statusKeeps: [['metadata']], prepareForStatusUpdate: withResetMetadata },
});
