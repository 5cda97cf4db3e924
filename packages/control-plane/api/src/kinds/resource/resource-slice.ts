/** Defines the ResourceSlice kind, in which a driver publishes its devices and the nodes that can access them. */
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, invalidField, requiredField, tooLong, tooMany } from '../../field-error.ts';
import type { resourceV1 as v1 } from '../../object.ts';
import { whenFieldChanged } from '../../object-rules.ts';
import { nodeSelectorErrors } from '../../pod/validation/scheduling.ts';
import { loadModel } from '../../schema/model-of.ts';
import { requireFormat, requireOneOf } from '../../validation/checks.ts';
import { unionErrors } from '../../validation/declared.ts';
import { checkImmutable, invalidAll } from '../../validation/metadata.ts';
import {
  dnsLabelProblems,
  dnsSubdomainProblems,
  labelValueProblems,
  qualifiedNameProblems,
} from '../../validation/names.ts';
import { requestPolicyErrors } from './device-capacity.ts';
import { taintEffects } from './device-claim.ts';
import { byName, listErrors } from './device-lists.ts';
import { attributeErrors, bindingErrors, driverErrors, poolErrors, wordErrors } from './device-names.ts';
import { devicesShared } from './resource-claims.ts';

const devicesMax = 128;
/**
 * Maximum number of devices in a slice if any device has taints, counters or list attributes. The limit is lower
 * because such devices are more expensive to process.
 */
const richDevicesMax = 64;
const factsMax = 32;
const valueMaxBytes = 64;
const taintsMax = 16;
const counterSetsMax = 8;
const consumedSetsMax = 2;
const countersMax = 32;

/** The fields that select which nodes can access a whole ResourceSlice or a single device. */
type Place = Pick<v1.ResourceSliceSpec, 'nodeName' | 'nodeSelector' | 'allNodes' | 'perDeviceNodeSelection'>;
const placeFields = ['nodeName', 'nodeSelector', 'allNodes', 'perDeviceNodeSelection'] as const;

function placesOf(place: Place): readonly string[] {
  return placeFields.filter((field) => place[field] !== undefined && place[field] !== '' && place[field] !== false);
}

function placeErrors(place: Place, path: string): readonly FieldError[] {
  const { nodeName, nodeSelector } = place;
  const isFalse = (field: 'allNodes' | 'perDeviceNodeSelection'): readonly FieldError[] =>
    place[field] === false ? [invalidField(`${path}.${field}`, false, 'must be either unset or set to true')] : [];
  return [
    ...(nodeName === ''
      ? [invalidField(`${path}.nodeName`, nodeName, 'must be either unset or set to a non-empty string')]
      : invalidAll(`${path}.nodeName`, nodeName, nodeName === undefined ? [] : dnsSubdomainProblems(nodeName))),
    ...nodeSelectorErrors(nodeSelector, `${path}.nodeSelector`),
    ...isFalse('allNodes'),
    ...isFalse('perDeviceNodeSelection'),
  ];
}

function slicePlaceErrors(spec: v1.ResourceSliceSpec): readonly FieldError[] {
  const one = `exactly one of ${placeFields.map((field) => `\`${field}\``).join(', ')} is required`;
  const places = placesOf(spec);
  const named = `{${places.map((field) => `\`${field}\``).join(', ')}}`;
  const terms = spec.nodeSelector?.nodeSelectorTerms;
  return [
    ...placeErrors(spec, 'spec'),
    ...(terms !== undefined && terms.length !== 1
      ? [invalidField('spec.nodeSelector.nodeSelectorTerms', terms, 'must have exactly one node selector term')]
      : []),
    ...(places.length === 0 ? [requiredField('spec', one)] : []),
    ...(places.length > 1 ? [invalidField('spec', named, `${one}, but multiple fields are set`)] : []),
  ];
}

function devicePlaceErrors(device: v1.Device, path: string, isPerDevice: boolean): readonly FieldError[] {
  const places = placesOf(device);
  const fields = '`nodeName`, `nodeSelector`';
  if (!isPerDevice) {
    const alone = `${fields} and \`allNodes\` can only be set if \`perDeviceNodeSelection\` is set to true in the ResourceSlice spec`;
    return (device.nodeName ?? device.nodeSelector ?? device.allNodes) === undefined
      ? []
      : [invalidField(path, null, alone)];
  }
  const one = `exactly one of ${fields}, or \`allNodes\` is required when \`perDeviceNodeSelection\` is set to true in the ResourceSlice spec`;
  return [
    ...placeErrors(device, path),
    ...(places.length === 0 ? [requiredField(path, one)] : []),
    ...(places.length > 1 ? [invalidField(path, `{${places.map((field) => `\`${field}\``).join(', ')}}`, one)] : []),
  ];
}

export function taintErrors({ key, value = '', effect }: v1.DeviceTaint, path: string): readonly FieldError[] {
  return [
    ...invalidAll(`${path}.key`, key, qualifiedNameProblems(key)),
    ...invalidAll(`${path}.value`, value, labelValueProblems(value)),
    ...requireOneOf(`${path}.effect`, effect, taintEffects),
  ];
}

const versionNumber = String.raw`(?:0|[1-9]\d*)`;
const preRelease = String.raw`(?:${versionNumber}|\d*[a-zA-Z-][0-9a-zA-Z-]*)`;
const semanticVersion = new RegExp(
  String.raw`^${versionNumber}(?:\.${versionNumber}){2}(?:-${preRelease}(?:\.${preRelease})*)?(?:\+[0-9a-zA-Z-]+(?:\.[0-9a-zA-Z-]+)*)?$`,
  'u',
);

function valueErrors(attribute: v1.DeviceAttribute, path: string): readonly FieldError[] {
  const { version } = attribute;
  return [
    ...unionErrors(path, attribute, ['int', 'bool', 'string', 'version', 'ints', 'bools', 'strings', 'versions']),
    ...(['string', 'version'] as const)
      .filter((field) => Buffer.byteLength(attribute[field] ?? '') > valueMaxBytes)
      .map((field) => tooLong(`${path}.${field}`, valueMaxBytes)),
    ...(version === undefined || semanticVersion.test(version)
      ? []
      : [invalidField(`${path}.version`, version, 'must be a string compatible with semver.org spec 2.0.0')]),
  ];
}

function counterErrors(counters: v1.CounterSet['counters'], path: string): readonly FieldError[] {
  const names = Object.keys(counters);
  if (names.length === 0) return [requiredField(path)];
  if (names.length > countersMax) return [tooMany(path, names.length, countersMax)];
  return names.flatMap((name) => wordErrors(path, name));
}

function deviceErrors(device: v1.Device, path: string): readonly FieldError[] {
  const { attributes = {}, capacity = {}, taints, consumesCounters } = device;
  const count = Object.keys(attributes).length + Object.keys(capacity).length;
  const tooMuch = `the total number of attributes and capacities must not exceed ${factsMax}`;
  return [
    ...wordErrors(`${path}.name`, device.name),
    ...(count > factsMax ? [invalidField(path, count, tooMuch)] : []),
    ...Object.entries(attributes).flatMap(([name, attribute]) => [
      ...attributeErrors(`${path}.attributes`, name),
      ...valueErrors(attribute, `${path}.attributes[${name}]`),
    ]),
    ...Object.entries(capacity).flatMap(([name, amount]) => [
      ...attributeErrors(`${path}.capacity[${name}]`, name),
      ...requestPolicyErrors(amount, `${path}.capacity[${name}].requestPolicy`, device),
    ]),
    ...listErrors(taints, `${path}.taints`, taintErrors, { max: taintsMax }),
    ...listErrors(
      consumesCounters,
      `${path}.consumesCounters`,
      ({ counterSet, counters }, at) => [
        ...requireFormat(`${at}.counterSet`, counterSet, dnsLabelProblems),
        ...counterErrors(counters, `${at}.counters`),
      ],
      { max: consumedSetsMax, keyOf: ({ counterSet }) => counterSet },
    ),
    ...bindingErrors(device, path),
  ];
}

function isRich({ taints = [], consumesCounters = [], attributes = {} }: v1.Device): boolean {
  const hasList = Object.values(attributes).some((attribute) => Object.values(attribute).some(Array.isArray));
  return hasList || taints.length + consumesCounters.length > 0;
}

function devicesErrors({ devices = [], perDeviceNodeSelection = false }: v1.ResourceSliceSpec): readonly FieldError[] {
  return listErrors(
    devices,
    'spec.devices',
    (device, path) => [...deviceErrors(device, path), ...devicePlaceErrors(device, path, perDeviceNodeSelection)],
    { ...byName, showsKey: true, max: devices.some(isRich) ? richDevicesMax : devicesMax },
  );
}

function validateSlice({ spec }: v1.ResourceSlice): readonly FieldError[] {
  const { name, generation, resourceSliceCount: count } = spec.pool;
  return [
    ...driverErrors('spec.driver', spec.driver),
    ...poolErrors('spec.pool.name', name),
    ...(count > 0 ? [] : [invalidField('spec.pool.resourceSliceCount', count, 'must be greater than zero')]),
    ...(generation < 0
      ? [invalidField('spec.pool.generation', generation, 'must be greater than or equal to zero')]
      : []),
    ...slicePlaceErrors(spec),
    ...(spec.sharedCounters && spec.devices
      ? [invalidField('spec', '', 'only one of `sharedCounters` or `devices` is allowed')]
      : []),
    ...devicesErrors(spec),
    ...listErrors(
      spec.sharedCounters,
      'spec.sharedCounters',
      (set, at) => [
        ...requireFormat(`${at}.name`, set.name, dnsLabelProblems),
        ...counterErrors(set.counters, `${at}.counters`),
      ],
      { ...byName, max: counterSetsMax },
    ),
  ];
}

/**
 * Defaults `timeAdded` of every device taint to the current time. A claim's `tolerationSeconds` are counted from that
 * timestamp.
 */
function defaultTimes(slice: v1.ResourceSlice, now: string): v1.ResourceSlice {
  const timed = (taint: v1.DeviceTaint): v1.DeviceTaint => ({ ...taint, timeAdded: taint.timeAdded ?? now });
  const devices = slice.spec.devices?.map((device) =>
    device.taints ? { ...device, taints: device.taints.map(timed) } : device,
  );
  return devices ? { ...slice, spec: { ...slice.spec, devices } } : slice;
}

export const resourceSlices = defineKind<v1.ResourceSlice>({
  ...devicesShared,
  kind: 'ResourceSlice',
  plural: 'resourceslices',
  checksNameOnCreateOnly: true,
  namespaced: false,
  model: loadModel('resource/v1', 'ResourceSlice'),
  fieldSelectors: {
    'spec.nodeName': ({ spec }) => spec.nodeName ?? '',
    'spec.driver': ({ spec }) => spec.driver,
    'spec.pool.name': ({ spec }) => spec.pool.name,
  },
  columns: [
    nameColumn,
    textColumn({ name: 'Node', description: 'The node that has the devices.' }, ({ spec }) => spec.nodeName ?? ''),
    textColumn({ name: 'Driver', description: 'The driver that provides the devices.' }, ({ spec }) => spec.driver),
    textColumn({ name: 'Pool', description: 'The pool that the devices belong to.' }, ({ spec }) => spec.pool.name),
    ageColumn,
  ],
  validate: validateSlice,
  validateUpdate: (object, old) => [
    ...validateSlice(object),
    ...checkImmutable('spec.pool.name', object.spec.pool.name, old.spec.pool.name),
    ...checkImmutable('spec.driver', object.spec.driver, old.spec.driver),
    ...checkImmutable('spec.nodeName', object.spec.nodeName, old.spec.nodeName),
  ],
  raisesGeneration: whenFieldChanged('spec'),
  strategy: { deleteAnswer: 'object', defaultTimes },
});
