/** ResourceClaims and their templates: pods ask for devices with them. DeviceClasses: what kinds of devices there are to ask for. */
import { ageColumn, nameColumn, text } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, duplicate, forbidden, invalid } from '../../field-error.ts';
import type { resourceV1 as v1 } from '../../object.ts';
import { changed, withOldMetadata } from '../../object-rules.ts';
import { nodeSelectorErrors } from '../../pod/validate-scheduling.ts';
import { modelOf } from '../../schema/model-of.ts';
import { each, notEmpty, repeated } from '../../validation/checks.ts';
import { immutable, validateAnnotations, validateLabels } from '../../validation/metadata.ts';
import { dnsSubdomainProblems, qualifiedNameProblems } from '../../validation/names.ts';
import {
  claimErrors,
  countErrors,
  defaultClaim,
  referenceErrors,
  requestNames,
  selectorErrors,
  settingErrors,
} from './device-claim.ts';
import { driverErrors, poolErrors, wordErrors } from './device-names.ts';

export const devicesShared = {
  group: 'resource.k8s.io',
  version: 'v1',
  nameRule: dnsSubdomainProblems,
  notice: 'devices are not allocated yet: the scheduler of Flotilla gives no pod a device',
} as const;

const reservationsMax = 256;

function stateText({ metadata, status }: v1.ResourceClaim): string {
  const states = [
    ...(metadata.deletionTimestamp === undefined ? [] : ['deleted']),
    ...(status?.allocation ? ['allocated'] : metadata.deletionTimestamp === undefined ? ['pending'] : []),
    ...((status?.reservedFor ?? []).length > 0 ? ['reserved'] : []),
  ];
  return states.join(',');
}

/** An allocation is checked when it is first written. It never changes afterwards. */
function allocationErrors(allocation: v1.AllocationResult, { spec, status }: v1.ResourceClaim): readonly FieldError[] {
  const path = 'status.allocation';
  if (status?.allocation) return immutable(path, allocation, status.allocation);
  const known = requestNames(spec.devices);
  const results = allocation.devices?.results;
  return [
    ...countErrors(results, `${path}.devices.results`),
    ...each(results, `${path}.devices.results`, ({ request, driver, pool, device }, at) => [
      ...referenceErrors(request, `${at}.request`, known),
      ...driverErrors(`${at}.driver`, driver),
      ...poolErrors(`${at}.pool`, pool),
      ...wordErrors(`${at}.device`, device),
    ]),
    ...nodeSelectorErrors(allocation.nodeSelector, `${path}.nodeSelector`),
  ];
}

function statusErrors({ status }: v1.ResourceClaim, old: v1.ResourceClaim): readonly FieldError[] {
  const { allocation, reservedFor } = status ?? {};
  const path = 'status.reservedFor';
  const again = repeated(reservedFor, ({ uid }) => uid);
  return [
    ...countErrors(reservedFor, path, reservationsMax),
    ...each(reservedFor, path, ({ resource, name, uid }, at, index) => [
      ...notEmpty(`${at}.resource`, resource),
      ...notEmpty(`${at}.name`, name),
      ...notEmpty(`${at}.uid`, uid),
      ...(again.has(index) ? [duplicate(at, uid)] : []),
    ]),
    ...((reservedFor ?? []).length > 0 && !allocation
      ? [forbidden(path, 'may not be specified when `allocated` is not set')]
      : []),
    ...(allocation ? allocationErrors(allocation, old) : []),
  ];
}

export const resourceClaims = defineKind<v1.ResourceClaim>({
  ...devicesShared,
  kind: 'ResourceClaim',
  plural: 'resourceclaims',
  namespaced: true,
  model: modelOf('resource/v1', 'ResourceClaim'),
  columns: [nameColumn, text({ name: 'State', description: 'Whether it has its devices.' }, stateText), ageColumn],
  defaults: (object) => ({ ...object, spec: defaultClaim(object.spec) }),
  validate: ({ spec }) => claimErrors(spec, 'spec'),
  validateUpdate: (object, old) => immutable('spec', object.spec, old.spec),
  validateStatusUpdate: statusErrors,
  strategy: { prepareForStatusUpdate: withOldMetadata, deleteAnswer: 'object' },
});

export const resourceClaimTemplates = defineKind<v1.ResourceClaimTemplate>({
  ...devicesShared,
  kind: 'ResourceClaimTemplate',
  plural: 'resourceclaimtemplates',
  namespaced: true,
  model: modelOf('resource/v1', 'ResourceClaimTemplate'),
  defaults: (object) => ({ ...object, spec: { ...object.spec, spec: defaultClaim(object.spec.spec) } }),
  validate: ({ spec }) => [
    ...validateLabels(spec.metadata.labels, 'spec.metadata.labels'),
    ...validateAnnotations(spec.metadata.annotations, 'spec.metadata.annotations'),
    ...claimErrors(spec.spec, 'spec.spec'),
  ],
  validateUpdate: (object, old) => immutable('spec', object.spec, old.spec),
  strategy: { deleteAnswer: 'object' },
});

/** `example.com/gpu`, as containers ask for it; the domains of Kubernetes are its own. */
function isExtendedResource(name: string): boolean {
  const domain = name.split('/')[0] ?? '';
  const isOwn = !name.includes('/') || domain === 'kubernetes.io' || domain.endsWith('.kubernetes.io');
  return !isOwn && !name.startsWith('requests.') && qualifiedNameProblems(`requests.${name}`).length === 0;
}

export const deviceClasses = defineKind<v1.DeviceClass>({
  ...devicesShared,
  kind: 'DeviceClass',
  plural: 'deviceclasses',
  namespaced: false,
  model: modelOf('resource/v1', 'DeviceClass'),
  validate: ({ spec: { selectors, config, extendedResourceName: name } }) => [
    ...selectorErrors(selectors, 'spec.selectors'),
    ...countErrors(config, 'spec.config'),
    ...each(config, 'spec.config', settingErrors),
    ...(name === undefined || isExtendedResource(name)
      ? []
      : [invalid('spec.extendedResourceName', name, 'must be a valid extended resource name')]),
  ],
  raisesGeneration: changed('spec'),
  strategy: { deleteAnswer: 'object' },
});
