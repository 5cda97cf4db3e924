/**
 * Validation and defaulting of the status of a ResourceClaim, which holds the allocated devices, their consumers, and
 * the device status that drivers report.
 */
import { parseIpRange } from '@flotilla/base';
import { type FieldError, duplicateField, forbidden, invalidField, tooLong, tooMany } from '../../field-error.ts';
import type { resourceV1 as v1 } from '../../object.ts';
import { deepEqual } from '../../object-rules.ts';
import { nodeSelectorErrors } from '../../pod/validation/scheduling.ts';
import { rangeText } from '../../validation/addresses.ts';
import { checkEach, notEmpty, requireOneOf, findRepeatedIndexes } from '../../validation/checks.ts';
import { validateConditions } from '../../validation/conditions.ts';
import { claimSettingErrors, defaultTolerations, rawErrors, referenceErrors, requestNames } from './device-claim.ts';
import { byValue, listErrors } from './device-lists.ts';
import { bindingErrors, driverErrors, poolErrors, wordErrors } from './device-names.ts';

const reservationsMax = 256;
/**
 * Maximum number of config entries in an allocation, counting both the entries from DeviceClasses and the entries from
 * the claim.
 */
const settingsMax = 64;
const conditionsMax = 8;
const addressesMax = 16;
const networkMaxBytes = { interfaceName: 256, hardwareAddress: 128 } as const;

type DeviceId = Pick<v1.AllocatedDeviceStatus, 'driver' | 'pool' | 'device' | 'shareID'>;

function idText({ driver, pool, device, shareID }: DeviceId): string {
  return [driver, pool, device, ...(shareID === undefined ? [] : [shareID])].join('/');
}

function idErrors({ driver, pool, device, shareID }: DeviceId, path: string): readonly FieldError[] {
  const form = 'must be a lowercase UUID in 8-4-4-4-12 format';
  return [
    ...driverErrors(`${path}.driver`, driver),
    ...poolErrors(`${path}.pool`, pool),
    ...wordErrors(`${path}.device`, device),
    ...(shareID === undefined || /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/u.test(shareID)
      ? []
      : [invalidField(`${path}.shareID`, shareID, form)]),
  ];
}

/**
 * Validates `status.allocation` of a ResourceClaim. The content is validated when it is first written. After that, the
 * allocation is immutable.
 */
function allocationErrors(allocation: v1.AllocationResult, { spec, status }: v1.ResourceClaim): readonly FieldError[] {
  const path = 'status.allocation';
  if (status?.allocation)
    return deepEqual(allocation, status.allocation)
      ? []
      : [invalidField(path, null, 'field cannot be modified once set')];
  const known = requestNames(spec.devices);
  const { results, config } = allocation.devices ?? {};
  return [
    ...listErrors(results, `${path}.devices.results`, (result, at) => [
      ...referenceErrors(result.request, `${at}.request`, known),
      ...idErrors(result, at),
      ...bindingErrors(result, at),
    ]),
    ...listErrors(
      config,
      `${path}.devices.config`,
      (setting, at) => [
        ...requireOneOf(`${at}.source`, setting.source, ['FromClaim', 'FromClass']),
        ...claimSettingErrors(setting, at, known),
      ],
      { max: settingsMax },
    ),
    ...nodeSelectorErrors(allocation.nodeSelector, `${path}.nodeSelector`),
  ];
}

function interfaceAddressErrors(address: string, field: string): readonly FieldError[] {
  const range = parseIpRange(address);
  if (!range) {
    return [invalidField(field, address, 'must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)')];
  }
  const canonical = rangeText(range);
  return canonical === address ? [] : [invalidField(field, address, `must be in canonical form ("${canonical}")`)];
}

function networkErrors(network: v1.NetworkDeviceData, path: string): readonly FieldError[] {
  return [
    ...(['interfaceName', 'hardwareAddress'] as const)
      .filter((name) => Buffer.byteLength(network[name] ?? '') > networkMaxBytes[name])
      .map((name) => tooLong(`${path}.${name}`, networkMaxBytes[name])),
    ...listErrors(network.ips, `${path}.ips`, interfaceAddressErrors, { ...byValue, max: addressesMax }),
  ];
}

function reportErrors({ devices, allocation }: v1.ResourceClaimStatus): readonly FieldError[] {
  const allocated = new Set(allocation?.devices?.results?.map(idText));
  const again = findRepeatedIndexes(devices, idText);
  return checkEach(devices, 'status.devices', (report, path, index) => {
    const { driver, pool, device, shareID, conditions, data, networkData = {} } = report;
    return [
      ...idErrors(report, path),
      ...(allocated.has(idText(report))
        ? []
        : [invalidField(path, { driver, pool, device, shareID }, 'must be an allocated device in the claim')]),
      ...(conditions.length > conditionsMax ? [tooMany(`${path}.conditions`, conditions.length, conditionsMax)] : []),
      ...validateConditions(conditions, `${path}.conditions`),
      ...(data === undefined ? [] : rawErrors(`${path}.data`, data)),
      ...networkErrors(networkData, `${path}.networkData`),
      ...(again.has(index) ? [duplicateField(path, idText(report))] : []),
    ];
  });
}

function reservationErrors({ metadata, status }: v1.ResourceClaim, old: v1.ResourceClaim): readonly FieldError[] {
  const { allocation, reservedFor = [] } = status ?? {};
  const path = 'status.reservedFor';
  const errors = listErrors(
    reservedFor,
    path,
    (consumer, at) =>
      (['resource', 'name', 'uid'] as const).flatMap((name) => notEmpty(`${at}.${name}`, consumer[name])),
    { max: reservationsMax, keyOf: ({ uid }) => uid },
  );
  if (reservedFor.length > 0 && !allocation) {
    return [...errors, forbidden(path, 'may not be specified when `allocated` is not set')];
  }
  const before = new Map(old.status?.reservedFor?.map((consumer) => [consumer.uid, consumer]));
  const isLate =
    metadata.deletionTimestamp !== undefined && reservedFor.some((one) => !deepEqual(one, before.get(one.uid)));
  const late = 'new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set';
  return isLate ? [...errors, forbidden(path, late)] : errors;
}

export function claimStatusErrors(claim: v1.ResourceClaim, old: v1.ResourceClaim): readonly FieldError[] {
  const { status = {} } = claim;
  return [
    ...reservationErrors(claim, old),
    ...reportErrors(status),
    ...(status.allocation ? allocationErrors(status.allocation, old) : []),
  ];
}

/**
 * Applies defaults to a status update, and removes the `status.devices` entries of deallocated devices, so that the
 * scheduler does not have to remove them.
 */
export function preparedStatus(claim: v1.ResourceClaim, old: v1.ResourceClaim): v1.ResourceClaim {
  const { allocation, devices: reports, ...status } = claim.status ?? {};
  const results = allocation?.devices?.results?.map(defaultTolerations);
  const released = new Set(old.status?.allocation?.devices?.results?.map(idText));
  for (const result of results ?? []) released.delete(idText(result));
  const devices = reports?.filter((report) => !released.has(idText(report))) ?? [];
  return {
    ...claim,
    status: {
      ...status,
      ...(allocation && {
        allocation: results ? { ...allocation, devices: { ...allocation.devices, results } } : allocation,
      }),
      ...(devices.length > 0 && { devices }),
    },
  };
}
