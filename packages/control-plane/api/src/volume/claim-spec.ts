/**
 * Validation of a PersistentVolumeClaim spec, as used in PersistentVolumeClaims, in the volume claim templates of
 * StatefulSets, and in ephemeral volumes.
 */
import { type FieldError, invalidField, requiredField } from '../field-error.ts';
import type { PersistentVolumeClaimSpec, TypedObjectReference } from '../object.ts';
import { deepEqual } from '../object-rules.ts';
import { knownValue, notEmpty, optionalFormatted } from '../validation/checks.ts';
import { validateLabelSelector } from '../validation/label-selector.ts';
import { dnsLabelProblems, dnsSubdomainProblems } from '../validation/names.ts';
import { positiveAmountErrors } from '../validation/resource-names.ts';
import { fractionalByteWarnings } from '../validation/warnings.ts';
import { accessModeErrors } from './access-modes.ts';

/** Validates a `dataSource` or `dataSourceRef`, which names the object that a new volume is populated from. */
function sourceErrors(source: TypedObjectReference | undefined, path: string): readonly FieldError[] {
  if (!source) return [];
  const { apiGroup = '', kind, name, namespace } = source;
  return [
    ...notEmpty(`${path}.name`, name),
    ...notEmpty(`${path}.kind`, kind),
    ...(apiGroup === '' && kind !== 'PersistentVolumeClaim'
      ? [invalidField(path, kind, "must be 'PersistentVolumeClaim' when referencing the default apiGroup")]
      : []),
    ...optionalFormatted(`${path}.apiGroup`, apiGroup, dnsSubdomainProblems),
    ...optionalFormatted(`${path}.namespace`, namespace, dnsLabelProblems),
  ];
}

/**
 * Checks that `dataSource` and `dataSourceRef` agree if both are set. `dataSource` must be unset if `dataSourceRef` has
 * a namespace. As in Kubernetes, the error reports `{}` as the invalid value.
 */
function sourcesDiffer({ dataSource, dataSourceRef }: PersistentVolumeClaimSpec, path: string): readonly FieldError[] {
  if (!dataSource || !dataSourceRef) return [];
  const { namespace = '', ...sameShape } = dataSourceRef;
  if (namespace !== '') {
    return [invalidField(path, {}, 'may not be specified when dataSourceRef.namespace is specified')];
  }
  return deepEqual(dataSource, sameShape) ? [] : [invalidField(path, {}, 'must match dataSourceRef')];
}

export function validateClaimSpec(spec: PersistentVolumeClaimSpec, path: string): readonly FieldError[] {
  const storage = spec.resources?.requests?.['storage'];
  const storageField = `${path}.resources[storage]`;
  return [
    ...(spec.accessModes?.length ? [] : [requiredField(`${path}.accessModes`, 'at least 1 access mode is required')]),
    ...validateLabelSelector(spec.selector, `${path}.selector`),
    ...accessModeErrors(spec.accessModes, `${path}.accessModes`),
    ...(storage === undefined ? [requiredField(storageField)] : positiveAmountErrors(storageField, storage)),
    ...optionalFormatted(`${path}.storageClassName`, spec.storageClassName, dnsSubdomainProblems),
    ...knownValue(`${path}.volumeMode`, spec.volumeMode, ['Block', 'Filesystem']),
    ...sourceErrors(spec.dataSource, `${path}.dataSource`),
    ...sourceErrors(spec.dataSourceRef, `${path}.dataSourceRef`),
    ...sourcesDiffer(spec, path),
    ...optionalFormatted(`${path}.volumeAttributesClassName`, spec.volumeAttributesClassName, dnsSubdomainProblems),
  ];
}

export function claimSpecWarnings(spec: PersistentVolumeClaimSpec | undefined, path: string): readonly string[] {
  return [
    ...fractionalByteWarnings(`${path}.resources.requests`, spec?.resources?.requests),
    ...fractionalByteWarnings(`${path}.resources.limits`, spec?.resources?.limits),
  ];
}
