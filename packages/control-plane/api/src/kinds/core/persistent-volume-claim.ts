/** Defines the PersistentVolumeClaim kind, which is a request for storage that pods can mount. */
import { withRoundedLists } from '../../amounts.ts';
import { ageColumn, nameColumn, textColumn, wideOnlyColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, collectErrors, forbidden, invalidField, notSupported } from '../../field-error.ts';
import type { PersistentVolumeClaim, PersistentVolumeClaimSpec, TypedLocalObjectReference } from '../../object.ts';
import { deepEqual } from '../../object-rules.ts';
import { withDefaults } from '../../pod/pod-defaults.ts';
import { compareQuantities, parseQuantity, quantityUnits } from '../../units/quantity.ts';
import { loadModel } from '../../schema/model-of.ts';
import { checkImmutable, invalidAll } from '../../validation/metadata.ts';
import { dnsSubdomainProblems, qualifiedNameProblems } from '../../validation/names.ts';
import { isNative } from '../../validation/resource-names.ts';
import { accessModesText } from '../../volume/access-modes.ts';
import { claimSpecWarnings, validateClaimSpec } from '../../volume/claim-spec.ts';
import { defaultClaimSpec } from '../../volume/defaults.ts';
import { hasAnnotation, applicableWarnings } from '../../validation/warnings.ts';

const classAnnotation = 'volume.beta.kubernetes.io/storage-class';

/**
 * Returns true if the older field `dataSource` supports this kind of source, which is a PersistentVolumeClaim or a
 * VolumeSnapshot.
 */
function isOldSource({ apiGroup = '', kind }: TypedLocalObjectReference): boolean {
  return apiGroup === ''
    ? kind === 'PersistentVolumeClaim'
    : apiGroup === 'snapshot.storage.k8s.io' && kind === 'VolumeSnapshot';
}

/**
 * Drops the data sources that Kubernetes ignores: a `dataSourceRef` with a namespace, and a `dataSource` of an
 * unsupported kind unless `dataSourceRef` is also set.
 */
function withKnownSources(spec: PersistentVolumeClaimSpec): PersistentVolumeClaimSpec {
  const { dataSource, dataSourceRef, ...others } = spec;
  const ref = dataSourceRef?.namespace ? undefined : dataSourceRef;
  const source = dataSource && (ref || isOldSource(dataSource)) ? dataSource : undefined;
  return { ...others, ...(source && { dataSource: source }), ...(ref && { dataSourceRef: ref }) };
}

/** If only one of the old field `dataSource` and the new field `dataSourceRef` is set, copies it to the other. */
function withBothSources(spec: PersistentVolumeClaimSpec): PersistentVolumeClaimSpec {
  const { dataSource, dataSourceRef } = spec;
  if (dataSource && !dataSourceRef) return { ...spec, dataSourceRef: dataSource };
  if (!dataSourceRef || dataSource) return spec;
  const { namespace: _, ...source } = dataSourceRef;
  return { ...spec, dataSource: source };
}

/**
 * Normalizes a claim's `dataSource` and `dataSourceRef`. If the old claim already had a source, no source is dropped,
 * so that a client that supports only `dataSource` does not lose it.
 */
function withSources(claim: PersistentVolumeClaim, old?: PersistentVolumeClaim): PersistentVolumeClaim {
  const hadSource = (old?.spec.dataSource ?? old?.spec.dataSourceRef) !== undefined;
  return { ...claim, spec: withBothSources(hadSource ? claim.spec : withKnownSources(claim.spec)) };
}

function storageOf({ resources }: PersistentVolumeClaimSpec): string {
  return resources?.requests?.['storage'] ?? '0';
}

function isAbove(a: string, b: string): boolean {
  return compareQuantities(parseQuantity(a), parseQuantity(b)) > 0;
}

const changeText =
  'spec is immutable after creation except resources.requests and volumeAttributesClassName for bound claims';

/**
 * Validates an update of a claim's spec, which is mostly immutable. A bound claim may request more storage, and may
 * lower a request that was never fulfilled. The volume binder may set `volumeName` once.
 */
function changeErrors({ spec }: PersistentVolumeClaim, { spec: before, status }: PersistentVolumeClaim) {
  const isBound = status?.phase === 'Bound';
  const requests = spec.resources?.requests && { ...spec.resources.requests, storage: storageOf(before) };
  const kept = {
    ...spec,
    ...(isBound && {
      resources: { ...spec.resources, requests },
      volumeAttributesClassName: before.volumeAttributesClassName,
    }),
    ...((before.volumeName ?? '') === '' && { volumeName: before.volumeName }),
    ...(before.storageClassName === undefined && { storageClassName: undefined }),
  };
  const hasClass = status?.currentVolumeAttributesClassName !== undefined;
  const { volumeAttributesClassName: nextClass } = spec;
  const emptied = nextClass === undefined ? 'nil' : 'empty string';
  const shrinks = isAbove(storageOf(before), storageOf(spec));
  return [
    ...(deepEqual(kept, before) ? [] : [forbidden('spec', changeText)]),
    ...(shrinks && !isAbove(storageOf(spec), status?.capacity?.['storage'] ?? '0')
      ? [forbidden('spec.resources.requests.storage', 'field can not be less than status.capacity')]
      : []),
    ...checkImmutable('volumeMode', spec.volumeMode, before.volumeMode),
    ...(hasClass && !nextClass && before.volumeAttributesClassName !== nextClass
      ? [
          forbidden(
            'spec.volumeAttributesClassName',
            `update to ${emptied} is forbidden when status.currentVolumeAttributesClassName is not nil`,
          ),
        ]
      : []),
  ];
}

/**
 * Checks that the legacy storage class annotation is unchanged. The only change allowed is to move its value to
 * `spec.storageClassName`.
 */
function classChangeErrors(claim: PersistentVolumeClaim, old: PersistentVolumeClaim): readonly FieldError[] {
  const [now, before] = [claim, old].map(({ metadata }) => metadata.annotations?.[classAnnotation]);
  const isNamedAnew = old.spec.storageClassName === undefined && claim.spec.storageClassName !== undefined;
  if (before !== undefined && isNamedAnew) {
    if (claim.spec.storageClassName !== before) return [forbidden('spec', changeText)];
    if (now === undefined) return [];
  }
  return checkImmutable(`metadata.annotations.${classAnnotation}`, now ?? '', before ?? '');
}

const resizeStates = [
  'ControllerResizeInProgress',
  'ControllerResizeInfeasible',
  'NodeResizeInProgress',
  'NodeResizeInfeasible',
  'NodeResizePending',
];

/** Validates a resource name in a claim's status. `storage` is the only standard resource name that is allowed. */
function resourceErrors(field: string, name: string): readonly FieldError[] {
  const malformed = invalidAll(field, name, qualifiedNameProblems(name));
  if (malformed.length > 0 || name === 'storage' || !isNative(name)) return malformed;
  return [notSupported(field, name, ['storage'])];
}

function validateStatus({ status = {} }: PersistentVolumeClaim): readonly FieldError[] {
  const statesField = 'status.allocatedResourceStatuses';
  return [
    ...(['capacity', 'allocatedResources'] as const).flatMap((list) =>
      collectErrors(Object.entries(status[list] ?? {}), ([name, amount]) =>
        isAbove('0', amount)
          ? [invalidField(`status.${list}[${name}]`, quantityUnits(amount), 'must be a valid resource quantity')]
          : [],
      ),
    ),
    ...collectErrors(Object.keys(status.allocatedResources ?? {}), (name) =>
      resourceErrors('status.allocatedResources', name),
    ),
    ...collectErrors(Object.entries(status.allocatedResourceStatuses ?? {}), ([name, state]) => [
      ...resourceErrors(statesField, name),
      ...(resizeStates.includes(state) ? [] : [notSupported(statesField, name, resizeStates)]),
    ]),
  ];
}

export const persistentVolumeClaims = defineKind<PersistentVolumeClaim>({
  group: '',
  version: 'v1',
  kind: 'PersistentVolumeClaim',
  plural: 'persistentvolumeclaims',
  shortNames: ['pvc'],
  namespaced: true,
  model: loadModel('core/v1', 'PersistentVolumeClaim'),
  nameRule: dnsSubdomainProblems,
  columns: [
    nameColumn,
    textColumn({ name: 'Status', description: 'Pending, Bound or Lost.' }, ({ status, metadata }) =>
      metadata.deletionTimestamp === undefined ? (status?.phase ?? '') : 'Terminating',
    ),
    textColumn(
      { name: 'Volume', description: 'The name of the PersistentVolume that the claim is bound to.' },
      ({ spec }) => spec.volumeName ?? '',
    ),
    textColumn({ name: 'Capacity', description: 'The capacity of the bound volume.' }, ({ spec, status }) =>
      (spec.volumeName ?? '') === '' ? '' : (status?.capacity?.['storage'] ?? ''),
    ),
    textColumn({ name: 'Access Modes', description: 'The access modes of the bound volume.' }, ({ spec, status }) =>
      (spec.volumeName ?? '') === '' ? '' : accessModesText(status?.accessModes),
    ),
    textColumn(
      { name: 'StorageClass', description: 'The StorageClass that the claim requests.' },
      ({ spec }) => spec.storageClassName ?? '',
    ),
    textColumn(
      { name: 'VolumeAttributesClass', description: 'The VolumeAttributesClass that the claim requests.' },
      ({ spec }) => spec.volumeAttributesClassName ?? '<unset>',
    ),
    ageColumn,
    wideOnlyColumn(
      textColumn(
        { name: 'VolumeMode', description: 'Whether the volume is a file system or a block device.' },
        ({ spec }) => spec.volumeMode ?? '<unset>',
      ),
    ),
  ],
  defaults: (object) => ({ ...object, spec: defaultClaimSpec(object.spec) }),
  statusDefaults: (object) => ({
    ...object,
    status: withDefaults({ phase: 'Pending' }, withRoundedLists(object.status ?? {}, 'capacity', 'allocatedResources')),
  }),
  validate: ({ spec }) => validateClaimSpec(spec, 'spec'),
  validateUpdate: (object, old) => [
    ...validateClaimSpec(object.spec, 'spec'),
    ...changeErrors(object, old),
    ...classChangeErrors(object, old),
  ],
  validateStatusUpdate: validateStatus,
  strategy: {
    deleteAnswer: 'object',
    prepareForCreate: (object) => ({ ...withSources(object), status: { phase: 'Pending' } }),
    prepareForUpdate: withSources,
  },
  warnings: (claim) => [
    ...applicableWarnings([
      hasAnnotation(claim, classAnnotation),
      `metadata.annotations[${classAnnotation}]: deprecated since v1.8; use "storageClassName" attribute instead`,
    ]),
    ...claimSpecWarnings(claim.spec, 'spec'),
  ],
});
