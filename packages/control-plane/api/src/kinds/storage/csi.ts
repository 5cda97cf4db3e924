/**
 * Defines the kinds that CSI storage drivers use: CSIDriver, CSINode, VolumeAttachment, CSIStorageCapacity and
 * VolumeAttributesClass.
 */
import { ageColumn, booleanColumn, integerColumn, joinOrNone, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { duplicateField, type FieldError, forbidden, invalidField, requiredField, tooLong } from '../../field-error.ts';
import type {
  CSIDriver,
  CSINode,
  CSINodeDriver,
  CSIStorageCapacity,
  VolumeAttachment,
  VolumeAttributesClass,
} from '../../object.ts';
import { deepEqual, withMetadata, withResetMetadata } from '../../object-rules.ts';
import { withDefaults } from '../../pod/pod-defaults.ts';
import { loadModel } from '../../schema/model-of.ts';
import {
  checkEach,
  knownValue,
  nonNegative,
  notEmpty,
  findRepeatedIndexes,
  tokenLifeErrors,
  checkRange,
} from '../../validation/checks.ts';
import { changeErrors } from '../../validation/declared.ts';
import { validateLabelSelector } from '../../validation/label-selector.ts';
import { checkImmutable, invalidAll } from '../../validation/metadata.ts';
import { dnsSubdomainProblems, qualifiedNameProblems } from '../../validation/names.ts';
import { amountErrors } from '../../validation/resource-names.ts';
import { driverNameErrors } from '../../volume/sources.ts';
import { validateInlineVolumeSpec } from '../core/persistent-volume-spec.ts';
import { driverErrors, requiredParameterErrors } from './drivers.ts';

const shared = { group: 'storage.k8s.io', version: 'v1', nameRule: dnsSubdomainProblems } as const;

const updatePeriodMinSeconds = 10;

function validateDriver({ spec }: CSIDriver): readonly FieldError[] {
  const { tokenRequests = [], nodeAllocatableUpdatePeriodSeconds: period, serviceAccountTokenInSecrets } = spec;
  const again = findRepeatedIndexes(tokenRequests, ({ audience }) => `audience ${audience}`);
  return [
    ...knownValue('spec.fsGroupPolicy', spec.fsGroupPolicy, ['File', 'None', 'ReadWriteOnceWithFSType']),
    ...checkEach(tokenRequests, 'spec.tokenRequests', ({ audience, expirationSeconds }, path, index) =>
      again.has(index)
        ? [duplicateField(`${path}.audience`, audience)]
        : tokenLifeErrors(`${path}.expirationSeconds`, expirationSeconds),
    ),
    ...(spec.volumeLifecycleModes ?? []).flatMap((mode) =>
      knownValue('spec.volumeLifecycleModes', mode, ['Persistent', 'Ephemeral']),
    ),
    ...(period !== undefined && period < updatePeriodMinSeconds
      ? [invalidField('spec.nodeAllocatableUpdatePeriodSeconds', period, 'must be greater than or equal to 10 seconds')]
      : []),
    ...(serviceAccountTokenInSecrets !== undefined && tokenRequests.length === 0
      ? [
          invalidField(
            'spec.serviceAccountTokenInSecrets',
            serviceAccountTokenInSecrets,
            'serviceAccountTokenInSecrets is set but no tokenRequests are specified',
          ),
        ]
      : []),
  ];
}

export const csiDrivers = defineKind<CSIDriver>({
  ...shared,
  kind: 'CSIDriver',
  plural: 'csidrivers',
  checksNameOnCreateOnly: true,
  namespaced: false,
  model: loadModel('storage/v1', 'CSIDriver'),
  columns: [
    nameColumn,
    booleanColumn(
      { name: 'AttachRequired', description: 'Whether volumes must be attached before they are mounted.' },
      ({ spec }) => spec.attachRequired ?? true,
    ),
    booleanColumn(
      {
        name: 'PodInfoOnMount',
        description: 'Whether the driver receives information about the pod when it mounts a volume.',
      },
      ({ spec }) => spec.podInfoOnMount ?? false,
    ),
    booleanColumn(
      { name: 'StorageCapacity', description: 'Whether the driver reports its storage capacity.' },
      ({ spec }) => spec.storageCapacity ?? false,
    ),
    textColumn(
      { name: 'TokenRequests', description: 'The audiences of the service account tokens that the driver receives.' },
      ({ spec }) => spec.tokenRequests?.map(({ audience }) => audience).join(',') ?? '<unset>',
    ),
    booleanColumn(
      { name: 'RequiresRepublish', description: 'Whether NodePublishVolume is called periodically.' },
      ({ spec }) => spec.requiresRepublish ?? false,
    ),
    textColumn({ name: 'Modes', description: 'The volume lifecycle modes that the driver supports.' }, ({ spec }) =>
      joinOrNone(spec.volumeLifecycleModes),
    ),
    ageColumn,
  ],
  defaults: (object) => ({
    ...object,
    spec: withDefaults(
      {
        attachRequired: true,
        podInfoOnMount: false,
        storageCapacity: false,
        fsGroupPolicy: 'ReadWriteOnceWithFSType',
        volumeLifecycleModes: ['Persistent'],
        requiresRepublish: false,
        seLinuxMount: false,
        preventPodSchedulingIfMissing: false,
      },
      object.spec,
    ),
  }),
  validate: validateDriver,
  validateUpdate: (object, old) => [
    ...validateDriver(object),
    // The field path is misspelled (`attachedRequired`) on purpose, to match the error message of Kubernetes.
    ...checkImmutable('spec.attachedRequired', object.spec.attachRequired, old.spec.attachRequired),
    ...checkImmutable('spec.volumeLifecycleModes', object.spec.volumeLifecycleModes, old.spec.volumeLifecycleModes),
  ],
  strategy: {
    allowUnconditionalUpdate: false,
    deleteAnswer: 'object',
    // Unlike other kinds, a CSIDriver has no `metadata.generation` until its spec changes for the first time.
    prepareForUpdate: (object, old) =>
      deepEqual(object.spec, old.spec)
        ? object
        : withMetadata(object, { generation: (old.metadata.generation ?? 0) + 1 }),
  },
});

const nodeIdMaxLength = 256;

function driverOfNodeErrors({ name, nodeID, allocatable, topologyKeys }: CSINodeDriver, path: string) {
  const again = findRepeatedIndexes(topologyKeys, (key) => key);
  return [
    ...driverNameErrors(`${path}.name`, name),
    ...notEmpty(`${path}.nodeID`, nodeID),
    ...(nodeID.length > nodeIdMaxLength
      ? [invalidField(`${path}.nodeID`, nodeID, `must be ${nodeIdMaxLength} characters or less`)]
      : []),
    ...nonNegative(`${path}.allocatable.count`, allocatable?.count),
    ...topologyKeys.flatMap((key, index) => [
      ...(key === '' ? [requiredField(path)] : []),
      ...(again.has(index) ? [duplicateField(path, key)] : []),
      ...invalidAll(path, key, qualifiedNameProblems(key)),
    ]),
  ];
}

function validateCsiNode({ spec }: CSINode): readonly FieldError[] {
  const again = findRepeatedIndexes(spec.drivers, ({ name }) => name);
  return checkEach(spec.drivers, 'spec.drivers', (driver, path, index) => [
    ...driverOfNodeErrors(driver, path),
    ...(again.has(index) ? [duplicateField(`${path}.name`, driver.name)] : []),
  ]);
}

/**
 * Rejects changes to the existing driver entries of a CSINode. Only `allocatable`, the volume limit of the driver on
 * the node, may change.
 */
function driverChanges({ spec }: CSINode, old: CSINode): readonly FieldError[] {
  const stored = new Map(old.spec.drivers.map((driver) => [driver.name, driver]));
  return spec.drivers.flatMap((driver) => {
    const before = stored.get(driver.name) ?? driver;
    return checkImmutable('spec.drivers', { ...driver, allocatable: undefined }, { ...before, allocatable: undefined });
  });
}

export const csiNodes = defineKind<CSINode>({
  ...shared,
  kind: 'CSINode',
  plural: 'csinodes',
  lacksStatusSubresource: true,
  namespaced: false,
  model: loadModel('storage/v1', 'CSINode'),
  columns: [
    nameColumn,
    integerColumn(
      { name: 'Drivers', description: 'The number of CSI drivers on the node.' },
      ({ spec }) => spec.drivers.length,
    ),
    ageColumn,
  ],
  validate: validateCsiNode,
  validateUpdate: (object, old) => [...validateCsiNode(object), ...driverChanges(object, old)],
  strategy: { allowUnconditionalUpdate: false, deleteAnswer: 'object', updateKeeps: [['status']] },
});

function validateAttachment({ spec }: VolumeAttachment): readonly FieldError[] {
  const { persistentVolumeName: volume, inlineVolumeSpec } = spec.source;
  const path = 'spec.source';
  const onlyOne = 'must specify exactly one of inlineVolumeSpec and persistentVolumeName';
  return [
    ...driverNameErrors('spec.attacher', spec.attacher),
    ...(volume === undefined && !inlineVolumeSpec ? [requiredField(path, onlyOne)] : []),
    ...(volume !== undefined && inlineVolumeSpec ? [forbidden(path, onlyOne)] : []),
    ...(inlineVolumeSpec && volume === undefined
      ? validateInlineVolumeSpec(inlineVolumeSpec, `${path}.inlineVolumeSpec`)
      : []),
    ...(volume === ''
      ? [requiredField(`${path}.persistentVolumeName`, 'must specify non empty persistentVolumeName')]
      : []),
    ...invalidAll('spec.nodeName', spec.nodeName, dnsSubdomainProblems(spec.nodeName)),
    ...(volume === undefined ? [] : invalidAll(`${path}.persistentVolumeName`, volume, dnsSubdomainProblems(volume))),
  ];
}

const attachmentMetadataMaxBytes = 256 * 1024;
const errorMessageMaxBytes = 1024;

function validateAttachmentStatus({ status }: VolumeAttachment): readonly FieldError[] {
  const bytes = Buffer.byteLength(
    Object.entries(status?.attachmentMetadata ?? {})
      .flat()
      .join(''),
  );
  return [
    ...(bytes > attachmentMetadataMaxBytes ? [tooLong('status.attachmentMetadata', attachmentMetadataMaxBytes)] : []),
    ...(['attachError', 'detachError'] as const).flatMap((name) => {
      const { message = '', errorCode } = status?.[name] ?? {};
      const isLong = Buffer.byteLength(message) > errorMessageMaxBytes;
      return [
        ...(isLong ? [tooLong(`status.${name}.message`, errorMessageMaxBytes)] : []),
        ...checkRange(`status.${name}.errorCode`, errorCode, { min: 0, max: 2 ** 31 - 1 }),
      ];
    }),
  ];
}

export const volumeAttachments = defineKind<VolumeAttachment>({
  ...shared,
  kind: 'VolumeAttachment',
  plural: 'volumeattachments',
  statusMetadata: { nameRule: dnsSubdomainProblems },
  namespaced: false,
  model: loadModel('storage/v1', 'VolumeAttachment'),
  columns: [
    nameColumn,
    textColumn({ name: 'Attacher', description: 'The driver.' }, ({ spec }) => spec.attacher),
    textColumn({ name: 'PV', description: 'The volume.' }, ({ spec }) => spec.source.persistentVolumeName ?? ''),
    textColumn({ name: 'Node', description: 'The node to attach the volume to.' }, ({ spec }) => spec.nodeName),
    booleanColumn(
      { name: 'Attached', description: 'Whether the volume is attached.' },
      ({ status }) => status?.attached ?? false,
    ),
    ageColumn,
  ],
  validate: validateAttachment,
  validateUpdate: (object, old) => [...validateAttachment(object), ...changeErrors('spec', object.spec, old.spec)],
  validateStatusUpdate: validateAttachmentStatus,
  strategy: {
    statusKeeps: [['metadata']],
    prepareForStatusUpdate: withResetMetadata,
    allowUnconditionalUpdate: false,
    deleteAnswer: 'object',
  },
});

function validateCapacity({ storageClassName, nodeTopology, capacity }: CSIStorageCapacity): readonly FieldError[] {
  return [
    ...validateLabelSelector(nodeTopology, 'nodeTopology'),
    ...invalidAll('storageClassName', storageClassName, dnsSubdomainProblems(storageClassName)),
    ...(capacity === undefined ? [] : amountErrors('capacity', 'storage', capacity)),
  ];
}

export const csiStorageCapacities = defineKind<CSIStorageCapacity>({
  ...shared,
  kind: 'CSIStorageCapacity',
  plural: 'csistoragecapacities',
  namespaced: true,
  model: loadModel('storage/v1', 'CSIStorageCapacity'),
  columns: [
    nameColumn,
    textColumn(
      { name: 'StorageClassName', description: 'The StorageClass that the capacity applies to.' },
      ({ storageClassName }) => storageClassName,
    ),
    textColumn(
      { name: 'Capacity', description: 'The available storage capacity.' },
      ({ capacity = '<unset>' }) => capacity,
    ),
  ],
  validate: validateCapacity,
  validateUpdate: (object, old) => [
    ...validateCapacity(object),
    ...checkImmutable('storageClassName', object.storageClassName, old.storageClassName),
    ...checkImmutable('nodeTopology', object.nodeTopology, old.nodeTopology),
  ],
  strategy: { allowUnconditionalUpdate: false },
});

function validateAttributes({ driverName, parameters }: VolumeAttributesClass): readonly FieldError[] {
  return [...driverErrors('driverName', driverName), ...requiredParameterErrors(parameters)];
}

export const volumeAttributesClasses = defineKind<VolumeAttributesClass>({
  ...shared,
  kind: 'VolumeAttributesClass',
  plural: 'volumeattributesclasses',
  shortNames: ['vac'],
  namespaced: false,
  model: loadModel('storage/v1', 'VolumeAttributesClass'),
  columns: [
    nameColumn,
    textColumn(
      { name: 'DriverName', description: 'The CSI driver that the class applies to.' },
      ({ driverName }) => driverName,
    ),
    ageColumn,
  ],
  validate: validateAttributes,
  validateUpdate: (object, old) => [
    ...(object.driverName === old.driverName ? [] : [forbidden('driverName', 'updates to driverName are forbidden.')]),
    ...(deepEqual(object.parameters, old.parameters)
      ? []
      : [forbidden('parameters', 'updates to parameters are forbidden.')]),
    ...validateAttributes(object),
  ],
  strategy: { deleteAnswer: 'object' },
});
