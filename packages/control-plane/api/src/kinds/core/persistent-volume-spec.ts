/** Validates the spec of a PersistentVolume. A VolumeAttachment can contain such a spec inline. */
import { normalize } from 'node:path/posix';
import { type FieldError, forbidden, requiredField } from '../../field-error.ts';
import type { PersistentVolumeSource, PersistentVolumeSpec, SecretReference } from '../../object.ts';
import { nodeSelectorErrors } from '../../pod/validation/scheduling.ts';
import { requireFormat, knownValue, notEmpty, optionalFormatted } from '../../validation/checks.ts';
import { dnsLabelProblems, dnsSubdomainProblems } from '../../validation/names.ts';
import { staysInside } from '../../validation/paths.ts';
import { accessModeErrors } from '../../volume/access-modes.ts';
import { type SourceChecks, driverNameErrors, hostPathErrors, nfsErrors, sourceErrors } from '../../volume/sources.ts';
import { vendorChecks } from '../../volume/vendor-sources.ts';

/** Validates the name and namespace in a reference to a Secret. */
function secretErrors(secret: SecretReference | undefined, path: string): readonly FieldError[] {
  if (!secret) return [];
  return [
    ...requireFormat(`${path}.name`, secret.name, dnsSubdomainProblems),
    ...requireFormat(`${path}.namespace`, secret.namespace, dnsLabelProblems),
  ];
}

const secretsOfDriver = [
  'controllerPublishSecretRef',
  'controllerExpandSecretRef',
  'nodePublishSecretRef',
  'nodeExpandSecretRef',
] as const;

export const volumeSources: SourceChecks<PersistentVolumeSource> = {
  hostPath: hostPathErrors,
  nfs: nfsErrors,
  ...vendorChecks({ isPersistent: true }),
  local: ({ path: directory }, path) => [
    ...notEmpty(`${path}.path`, directory),
    ...staysInside(`${path}.path`, directory),
  ],
  csi: (source, path) => [
    ...driverNameErrors(`${path}.driver`, source.driver),
    ...notEmpty(`${path}.volumeHandle`, source.volumeHandle),
    ...secretsOfDriver.flatMap((name) => secretErrors(source[name], `${path}.${name}`)),
  ],
};

function affinityErrors({ nodeAffinity, local, hostPath }: PersistentVolumeSpec, field: string): readonly FieldError[] {
  const { required } = nodeAffinity ?? {};
  const isLocal = local !== undefined && hostPath === undefined;
  return [
    ...(nodeAffinity && !required
      ? [requiredField(`${field}.required`, 'must specify required node constraints')]
      : []),
    ...nodeSelectorErrors(required, `${field}.required`),
    ...(isLocal && !nodeAffinity ? [requiredField(field, 'Local volume requires node affinity')] : []),
  ];
}

/**
 * Validates a PersistentVolume's spec except for `capacity`, which the inline spec in a VolumeAttachment does not have.
 */
export function validateVolumeSpec(spec: PersistentVolumeSpec, path: string): readonly FieldError[] {
  const { persistentVolumeReclaimPolicy: policy, volumeAttributesClassName: attributes, hostPath, csi } = spec;
  const isRoot = hostPath !== undefined && normalize(hostPath.path) === '/';
  return [
    ...(spec.accessModes?.length ? [] : [requiredField(`${path}.accessModes`)]),
    ...accessModeErrors(spec.accessModes, `${path}.accessModes`),
    ...knownValue(`${path}.persistentVolumeReclaimPolicy`, policy, ['Delete', 'Recycle', 'Retain']),
    ...affinityErrors(spec, `${path}.nodeAffinity`),
    ...sourceErrors<PersistentVolumeSource>(spec, path, volumeSources),
    ...(isRoot && policy === 'Recycle'
      ? [forbidden(`${path}.persistentVolumeReclaimPolicy`, "may not be 'recycle' for a hostPath mount of '/'")]
      : []),
    ...optionalFormatted(`${path}.storageClassName`, spec.storageClassName, dnsSubdomainProblems),
    ...knownValue(`${path}.volumeMode`, spec.volumeMode, ['Block', 'Filesystem']),
    ...(attributes === '' ? [requiredField(`${path}.volumeAttributesClassName`, 'an empty string is disallowed')] : []),
    ...optionalFormatted(`${path}.volumeAttributesClassName`, attributes, dnsSubdomainProblems),
    ...(attributes !== undefined && !csi
      ? [requiredField(`${path}.csi`, 'has to be specified when using volumeAttributesClassName')]
      : []),
  ];
}

/**
 * Validates the inline volume spec in a VolumeAttachment. It must be a CSI volume without a `claimRef`, and its reclaim
 * policy must be Retain.
 */
export function validateInlineVolumeSpec(spec: PersistentVolumeSpec, path: string): readonly FieldError[] {
  const { persistentVolumeReclaimPolicy: policy = 'Retain', volumeMode = 'Filesystem' } = spec;
  const inline = 'in the context of inline volumes';
  return [
    ...(['claimRef', 'capacity', 'nodeAffinity', 'storageClassName'] as const)
      .filter((field) => spec[field] !== undefined)
      .map((field) => forbidden(`${path}.${field}`, `may not be specified ${inline}`)),
    ...(spec.csi ? [] : [requiredField(`${path}.csi`, `has to be specified ${inline}`)]),
    ...(policy === 'Retain'
      ? []
      : [forbidden(`${path}.persistentVolumeReclaimPolicy`, `may only be Retain ${inline}`)]),
    ...(volumeMode === 'Filesystem'
      ? []
      : [forbidden(`${path}.volumeMode`, `may not specify volumeMode other than Filesystem ${inline}`)]),
    ...validateVolumeSpec(spec, path),
  ];
}
