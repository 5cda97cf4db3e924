/**
 * Defines the ResourceClaim and ResourceClaimTemplate kinds, with which pods request devices, and the DeviceClass kind,
 * which describes a category of devices that can be requested.
 */
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { forbidden } from '../../field-error.ts';
import type { resourceV1 as v1 } from '../../object.ts';
import { whenFieldChanged, withResetMetadata } from '../../object-rules.ts';
import { loadModel } from '../../schema/model-of.ts';
import { givenFormatted } from '../../validation/checks.ts';
import { changeErrors } from '../../validation/declared.ts';
import { checkImmutable, validateAnnotations, validateLabels } from '../../validation/metadata.ts';
import { dnsSubdomainProblems, qualifiedNameProblems } from '../../validation/names.ts';
import { claimStatusErrors, preparedStatus } from './claim-status.ts';
import { claimErrors, defaultClaim, settingErrors } from './device-claim.ts';
import { listErrors } from './device-lists.ts';
import { selectorErrors } from './device-selectors.ts';

export const devicesShared = {
  group: 'resource.k8s.io',
  version: 'v1',
  nameRule: dnsSubdomainProblems,
} as const;

function stateText({ metadata, status }: v1.ResourceClaim): string {
  const states = [
    ...(metadata.deletionTimestamp === undefined ? [] : ['deleted']),
    ...(status?.allocation ? ['allocated'] : metadata.deletionTimestamp === undefined ? ['pending'] : []),
    ...((status?.reservedFor ?? []).length > 0 ? ['reserved'] : []),
  ];
  return states.join(',');
}

export const resourceClaims = defineKind<v1.ResourceClaim>({
  ...devicesShared,
  kind: 'ResourceClaim',
  plural: 'resourceclaims',
  namespaced: true,
  model: loadModel('resource/v1', 'ResourceClaim'),
  columns: [
    nameColumn,
    textColumn(
      { name: 'State', description: 'Whether the claim is pending, allocated, reserved or deleted.' },
      stateText,
    ),
    ageColumn,
  ],
  defaults: (object) => ({ ...object, spec: defaultClaim(object.spec) }),
  validate: ({ spec }) => claimErrors(spec, 'spec'),
  validateUpdate: (object, old) => changeErrors('spec', object.spec, old.spec),
  validateStatusUpdate: claimStatusErrors,
  strategy: {
    statusKeeps: [['metadata']],
    prepareForStatusUpdate: (object, old) => withResetMetadata(preparedStatus(object, old), old),
    deleteAnswer: 'object',
  },
});

function extraMetadataErrors({ metadata }: v1.ResourceClaimTemplate['spec']) {
  return Object.keys(metadata)
    .filter((name) => name !== 'labels' && name !== 'annotations')
    .map((name) => forbidden(`spec.metadata.${name}`, 'cannot be set'));
}

export const resourceClaimTemplates = defineKind<v1.ResourceClaimTemplate>({
  ...devicesShared,
  kind: 'ResourceClaimTemplate',
  plural: 'resourceclaimtemplates',
  namespaced: true,
  model: loadModel('resource/v1', 'ResourceClaimTemplate'),
  defaults: (object) => ({ ...object, spec: { ...object.spec, spec: defaultClaim(object.spec.spec) } }),
  validate: ({ spec }) => [
    ...validateLabels(spec.metadata.labels, 'spec.metadata.labels'),
    ...validateAnnotations(spec.metadata.annotations, 'spec.metadata.annotations'),
    ...extraMetadataErrors(spec),
    ...claimErrors(spec.spec, 'spec.spec'),
  ],
  validateUpdate({ spec }, old) {
    // Empty lists in `spec.metadata` are left out of the immutability check. `extraMetadataErrors` rejects them as
    // forbidden, but they do not also count as a change.
    const given = Object.entries(spec.metadata).filter(([, value]) => !Array.isArray(value) || value.length > 0);
    const compared = { ...spec, metadata: Object.fromEntries(given) };
    return [...checkImmutable('spec', compared, old.spec), ...extraMetadataErrors(spec)];
  },
  strategy: { deleteAnswer: 'object' },
});

/** Validates an extended resource name such as `example.com/gpu`. Other names are reserved for Kubernetes. */
function extendedResourceProblems(name: string): readonly string[] {
  return [
    ...(name.includes('/') ? [] : ["a name must be a domain-prefixed path, such as 'example.com/my-prop'"]),
    ...(name.includes('kubernetes.io/') ? ['must not have "kubernetes.io/" domain'] : []),
    ...(name.startsWith('requests.') ? ['must not have "requests." prefix'] : []),
    ...qualifiedNameProblems(`requests.${name}`),
  ];
}

export const deviceClasses = defineKind<v1.DeviceClass>({
  ...devicesShared,
  kind: 'DeviceClass',
  plural: 'deviceclasses',
  namespaced: false,
  model: loadModel('resource/v1', 'DeviceClass'),
  validate: ({ spec: { selectors, config, extendedResourceName: name } }) => [
    ...selectorErrors(selectors, 'spec.selectors'),
    ...listErrors(config, 'spec.config', settingErrors),
    ...givenFormatted('spec.extendedResourceName', name, extendedResourceProblems),
  ],
  raisesGeneration: whenFieldChanged('spec'),
  strategy: { deleteAnswer: 'object' },
});
