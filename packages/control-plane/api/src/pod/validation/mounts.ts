/**
 * Validation of the `volumeMounts` and `volumeDevices` of a container. As in Kubernetes, some errors point at the list
 * instead of the offending item.
 */
import type { Container, Volume, VolumeDevice, VolumeMount } from '../../object.ts';
import { forbidden, invalidField, requiredField, notFound, type FieldError } from '../../field-error.ts';
import { checkEach, knownValue, notEmpty, findRepeatedIndexes } from '../../validation/checks.ts';
import type { PodContext } from '../context.ts';
import { relativePathErrors } from '../../validation/paths.ts';

function propagationErrors(
  { mountPropagation }: VolumeMount,
  { securityContext }: Container,
  path: string,
): readonly FieldError[] {
  const known = knownValue(path, mountPropagation, ['Bidirectional', 'HostToContainer', 'None']);
  return mountPropagation === 'Bidirectional' && securityContext?.privileged !== true
    ? [forbidden(path, 'Bidirectional mount propagation is available only to privileged containers')]
    : known;
}

function recursiveReadOnlyErrors(
  { recursiveReadOnly, readOnly, mountPropagation = 'None' }: VolumeMount,
  path: string,
): readonly FieldError[] {
  if (recursiveReadOnly !== 'Enabled' && recursiveReadOnly !== 'IfPossible') {
    return knownValue(path, recursiveReadOnly, ['Disabled', 'Enabled', 'IfPossible']);
  }
  return [
    ...(readOnly === true ? [] : [forbidden(path, 'may only be specified when readOnly is true')]),
    ...(mountPropagation === 'None'
      ? []
      : [forbidden(path, 'may only be specified when mountPropagation is None or not specified')]),
  ];
}

function validateMounts(container: Container, path: string, { volumes }: PodContext): readonly FieldError[] {
  const { volumeMounts, volumeDevices = [] } = container;
  const deviceNames = new Set(volumeDevices.map(({ name }) => name));
  const devicePaths = new Set(volumeDevices.map(({ devicePath }) => devicePath));
  const again = findRepeatedIndexes(volumeMounts, ({ mountPath }) => mountPath);
  return checkEach(volumeMounts, path, (mount, at, index) => {
    const { name, mountPath, subPath = '', subPathExpr = '' } = mount;
    return [
      ...notEmpty(`${at}.name`, name),
      ...(volumes.has(name) ? [] : [notFound(`${at}.name`, name)]),
      ...notEmpty(`${at}.mountPath`, mountPath),
      ...(again.has(index) ? [invalidField(`${at}.mountPath`, mountPath, 'must be unique')] : []),
      ...(deviceNames.has(name) ? [invalidField(`${at}.name`, name, 'must not already exist in volumeDevices')] : []),
      ...(devicePaths.has(mountPath)
        ? [invalidField(`${at}.mountPath`, mountPath, 'must not already exist as a path in volumeDevices')]
        : []),
      ...relativePathErrors(`${path}.subPath`, subPath),
      ...(subPath !== '' && subPathExpr !== ''
        ? [invalidField(`${at}.subPathExpr`, subPathExpr, 'subPathExpr and subPath are mutually exclusive')]
        : []),
      ...relativePathErrors(`${path}.subPathExpr`, subPathExpr),
      ...propagationErrors(mount, container, `${path}.mountPropagation`),
      ...recursiveReadOnlyErrors(mount, `${path}.recursiveReadOnly`),
    ];
  });
}

/**
 * Checks that a volume used as a block device exists and is backed by a PersistentVolumeClaim, directly or as an
 * ephemeral volume.
 */
function sourceErrors(name: string, volume: Volume | undefined, field: string): readonly FieldError[] {
  if (!volume) return [notFound(field, name)];
  const detail = 'can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode';
  return (volume.persistentVolumeClaim ?? volume.ephemeral) ? [] : [invalidField(field, name, detail)];
}

function devicePathErrors({ devicePath }: VolumeDevice, field: string, isTaken: boolean): readonly FieldError[] {
  if (devicePath === '') return [requiredField(field)];
  return [
    ...(isTaken ? [invalidField(field, devicePath, 'must be unique')] : []),
    ...(devicePath.split('/').includes('..')
      ? [invalidField(field, devicePath, "can not contain backsteps ('..')")]
      : []),
  ];
}

function validateDevices(
  { volumeDevices, volumeMounts = [] }: Container,
  path: string,
  { volumes }: PodContext,
): readonly FieldError[] {
  if (!volumeDevices) return [];
  const sameName = findRepeatedIndexes(volumeDevices, ({ name }) => name);
  const mountNames = new Set(volumeMounts.map(({ name }) => name));
  const mountPaths = new Set(volumeMounts.map(({ mountPath }) => mountPath));
  const samePath = findRepeatedIndexes(volumeDevices, ({ devicePath }) => devicePath);
  return checkEach(volumeDevices, path, (device, at, index) => {
    const { name, devicePath } = device;
    return [
      ...notEmpty(`${at}.name`, name),
      ...(sameName.has(index) ? [invalidField(`${at}.name`, name, 'must be unique')] : []),
      ...sourceErrors(name, volumes.get(name), `${at}.name`),
      ...devicePathErrors(device, `${at}.devicePath`, samePath.has(index)),
      ...(mountNames.has(name) ? [invalidField(`${at}.name`, name, 'must not already exist in volumeMounts')] : []),
      ...(mountPaths.has(devicePath)
        ? [invalidField(`${at}.devicePath`, devicePath, 'must not already exist as a path in volumeMounts')]
        : []),
    ];
  });
}

export function validateVolumeUse(container: Container, path: string, context: PodContext): readonly FieldError[] {
  if (!container.volumeMounts && !container.volumeDevices) return [];
  return [
    ...validateMounts(container, `${path}.volumeMounts`, context),
    ...validateDevices(container, `${path}.volumeDevices`, context),
  ];
}
