/** PersistentVolumes: storage that claims can have. */
import { normalize } from 'node:path/posix';
import { ageColumn, nameColumn, text, wide } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, forbidden, invalid, missing, notSupported } from '../../field-error.ts';
import type { PersistentVolume, PersistentVolumeSource, PersistentVolumeSpec, SecretReference } from '../../object.ts';
import { deepEqual } from '../../object-rules.ts';
import { staysInside } from '../../validation/paths.ts';
import { withDefaults } from '../../pod/pod-defaults.ts';
import { nodeSelectorErrors } from '../../pod/validate-scheduling.ts';
import { modelOf } from '../../schema/model-of.ts';
import { each, formatted, knownValue, notEmpty, optionalFormatted } from '../../validation/checks.ts';
import { fieldIsImmutable, immutable } from '../../validation/metadata.ts';
import { dnsLabelProblems, dnsSubdomainProblems } from '../../validation/names.ts';
import { positiveAmountErrors } from '../../validation/resource-names.ts';
import { accessModeErrors, accessModesText } from '../../volume/access-modes.ts';
import {
  driverNameErrors,
  flexErrors,
  hostPathErrors,
  iscsiErrors,
  needs,
  nfsErrors,
  sourceErrors,
  type SourceChecks,
} from '../../volume/sources.ts';
import { nodeTermWarnings, warnedOf } from '../../validation/warnings.ts';

/** A secret, and where it is. */
function secretErrors(secret: SecretReference | undefined, path: string): readonly FieldError[] {
  if (!secret) return [];
  return [
    ...formatted(`${path}.name`, secret.name, dnsSubdomainProblems),
    ...formatted(`${path}.namespace`, secret.namespace, dnsLabelProblems),
  ];
}

const secretsOfDriver = [
  'controllerPublishSecretRef',
  'controllerExpandSecretRef',
  'nodePublishSecretRef',
  'nodeExpandSecretRef',
] as const;

const sources: SourceChecks<PersistentVolumeSource> = {
  hostPath: hostPathErrors,
  gcePersistentDisk: needs('pdName'),
  awsElasticBlockStore: needs('volumeID'),
  glusterfs: needs('endpoints', 'path'),
  flocker: needs(),
  nfs: nfsErrors,
  rbd: needs('monitors', 'image'),
  quobyte: needs('registry', 'volume'),
  cephfs: needs('monitors'),
  iscsi: iscsiErrors,
  cinder: needs('volumeID'),
  fc: needs(),
  flexVolume: flexErrors,
  azureFile: needs('secretName', 'shareName'),
  vsphereVolume: needs('volumePath'),
  photonPersistentDisk: needs('pdID'),
  portworxVolume: needs('volumeID'),
  azureDisk: needs('diskName', 'diskURI'),
  scaleIO: needs('gateway', 'system', 'volumeName'),
  local: ({ path: directory }, path) => [
    ...notEmpty(`${path}.path`, directory),
    ...staysInside(`${path}.path`, directory),
  ],
  storageos: needs('volumeName'),
  csi: (source, path) => [
    ...driverNameErrors(`${path}.driver`, source.driver),
    ...notEmpty(`${path}.volumeHandle`, source.volumeHandle),
    ...secretsOfDriver.flatMap((name) => secretErrors(source[name], `${path}.${name}`)),
  ],
};

/** A volume's capacity must name its storage size, and no other resource. */
function capacityErrors({ capacity }: PersistentVolumeSpec): readonly FieldError[] {
  const names = Object.keys(capacity ?? {});
  return [
    ...(names.length === 0 ? [missing('spec.capacity')] : []),
    ...(names.length === 1 && names[0] === 'storage' ? [] : [notSupported('spec.capacity', capacity, ['storage'])]),
    ...Object.entries(capacity ?? {}).flatMap(([name, amount]) =>
      positiveAmountErrors(`spec.capacity[${name}]`, amount),
    ),
  ];
}

function affinityErrors({ nodeAffinity, local, hostPath }: PersistentVolumeSpec): readonly FieldError[] {
  const field = 'spec.nodeAffinity';
  const { required } = nodeAffinity ?? {};
  const isLocal = local !== undefined && hostPath === undefined;
  return [
    ...(nodeAffinity && !required ? [missing(`${field}.required`, 'must specify required node constraints')] : []),
    ...nodeSelectorErrors(required, `${field}.required`),
    ...(isLocal && !required ? [missing(field, 'Local volume requires node affinity')] : []),
  ];
}

function validateVolume({ spec }: PersistentVolume): readonly FieldError[] {
  const { persistentVolumeReclaimPolicy: policy, volumeAttributesClassName: attributes, hostPath, csi } = spec;
  const isRoot = hostPath !== undefined && normalize(hostPath.path) === '/';
  return [
    ...(spec.accessModes?.length ? [] : [missing('spec.accessModes')]),
    ...accessModeErrors(spec.accessModes, 'spec.accessModes'),
    ...capacityErrors(spec),
    ...knownValue('spec.persistentVolumeReclaimPolicy', policy, ['Delete', 'Recycle', 'Retain']),
    ...affinityErrors(spec),
    ...sourceErrors<PersistentVolumeSource>(spec, 'spec', sources),
    ...(isRoot && policy === 'Recycle'
      ? [forbidden('spec.persistentVolumeReclaimPolicy', "may not be 'recycle' for a hostPath mount of '/'")]
      : []),
    ...optionalFormatted('spec.storageClassName', spec.storageClassName, dnsSubdomainProblems),
    ...knownValue('spec.volumeMode', spec.volumeMode, ['Block', 'Filesystem']),
    ...(attributes === '' ? [missing('spec.volumeAttributesClassName', 'an empty string is disallowed')] : []),
    ...optionalFormatted('spec.volumeAttributesClassName', attributes, dnsSubdomainProblems),
    ...(attributes !== undefined && !csi
      ? [missing('spec.csi', 'has to be specified when using volumeAttributesClassName')]
      : []),
  ];
}

/** A volume keeps its source. Only the secret that its driver needs to expand the volume may be added later. */
function changeErrors({ spec }: PersistentVolume, { spec: old }: PersistentVolume): readonly FieldError[] {
  const sourceOf = (from: PersistentVolumeSpec): unknown =>
    Object.keys(sources).map((name) => from[name as keyof PersistentVolumeSource]);
  const mayGrow = spec.csi && old.csi && old.csi.controllerExpandSecretRef === undefined;
  const kept = mayGrow ? { ...spec, csi: { ...spec.csi, controllerExpandSecretRef: undefined } } : spec;
  const field = 'spec.persistentvolumesource';
  return [
    ...(deepEqual(sourceOf(kept as PersistentVolumeSpec), sourceOf(old))
      ? []
      : [forbidden(field, `${field} is immutable after creation`)]),
    ...immutable('volumeMode', spec.volumeMode, old.volumeMode),
    ...(old.nodeAffinity && !deepEqual(spec.nodeAffinity, old.nodeAffinity)
      ? [invalid('nodeAffinity', spec.nodeAffinity, `${fieldIsImmutable}, except for updating from beta label to GA`)]
      : []),
    ...(old.volumeAttributesClassName !== undefined && spec.volumeAttributesClassName === undefined
      ? [forbidden('spec.volumeAttributesClassName', 'update from non-nil value to nil is forbidden')]
      : []),
  ];
}

export const persistentVolumes = defineKind<PersistentVolume>({
  group: '',
  version: 'v1',
  kind: 'PersistentVolume',
  plural: 'persistentvolumes',
  shortNames: ['pv'],
  namespaced: false,
  model: modelOf('core/v1', 'PersistentVolume'),
  nameRule: dnsSubdomainProblems,
  columns: [
    nameColumn,
    text({ name: 'Capacity', description: 'How large it is.' }, ({ spec }) => spec.capacity?.['storage'] ?? ''),
    text({ name: 'Access Modes', description: 'How it may be mounted.' }, ({ spec }) =>
      accessModesText(spec.accessModes),
    ),
    text(
      { name: 'Reclaim Policy', description: 'What becomes of it when its claim is gone.' },
      ({ spec }) => spec.persistentVolumeReclaimPolicy ?? '',
    ),
    text({ name: 'Status', description: 'Available, Bound, Released or Failed.' }, ({ status, metadata }) =>
      metadata.deletionTimestamp === undefined ? (status?.phase ?? '') : 'Terminating',
    ),
    text({ name: 'Claim', description: 'Whose it is.' }, ({ spec }) =>
      spec.claimRef ? `${spec.claimRef.namespace ?? ''}/${spec.claimRef.name ?? ''}` : '',
    ),
    text({ name: 'StorageClass', description: 'How it was made.' }, ({ spec }) => spec.storageClassName ?? ''),
    text(
      { name: 'VolumeAttributesClass', description: 'How it behaves.' },
      ({ spec }) => spec.volumeAttributesClassName ?? '<unset>',
    ),
    text({ name: 'Reason', description: 'Why it failed.' }, ({ status }) => status?.reason ?? ''),
    ageColumn,
    wide(text({ name: 'VolumeMode', description: 'Files or a device.' }, ({ spec }) => spec.volumeMode ?? '<unset>')),
  ],
  defaults: (object) => ({
    ...object,
    spec: withDefaults({ persistentVolumeReclaimPolicy: 'Retain', volumeMode: 'Filesystem' }, object.spec),
  }),
  validate: validateVolume,
  validateUpdate: (object, old) => [...validateVolume(object), ...changeErrors(object, old)],
  strategy: {
    deleteAnswer: 'object',
    prepareForCreate: (object) => ({
      ...object,
      status: { phase: 'Pending', lastPhaseTransitionTime: object.metadata.creationTimestamp },
    }),
  },
  warnings: ({ spec }) => [
    ...warnedOf([
      spec.persistentVolumeReclaimPolicy === 'Recycle',
      'spec.persistentVolumeReclaimPolicy: The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning.',
    ]),
    ...each(
      spec.nodeAffinity?.required?.nodeSelectorTerms,
      'spec.nodeAffinity.required.nodeSelectorTerms',
      nodeTermWarnings,
    ),
  ],
});
