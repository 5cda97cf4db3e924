/**
 * Defaulting and validation of the spec of a ResourceClaim: its device requests, constraints and driver configuration.
 */
import { isRecord, stringifyExactJson } from '@flotilla/base';
import { type FieldError, invalidField, requiredField, notSupported, tooLong } from '../../field-error.ts';
import type { resourceV1 as v1 } from '../../object.ts';
import { checkEach, requireFormat, knownValue, optionalFormatted } from '../../validation/checks.ts';
import { dnsSubdomainProblems, labelValueProblems, qualifiedNameProblems } from '../../validation/names.ts';
import { byName, byValue, listErrors } from './device-lists.ts';
import { driverErrors, fullAttributeErrors, wordErrors } from './device-names.ts';
import { selectorErrors } from './device-selectors.ts';

const alternativesMax = 8;
const rawMaxBytes = 10 * 1024;

export const taintEffects = ['NoExecute', 'NoSchedule', 'None'];

type Wanted = Pick<v1.ExactDeviceRequest, 'deviceClassName' | 'selectors' | 'allocationMode' | 'count' | 'tolerations'>;

export function defaultTolerations<T extends Pick<Wanted, 'tolerations'>>(owner: T): T {
  const tolerations = owner.tolerations?.map((one) => ({ ...one, operator: one.operator ?? 'Equal' }));
  return tolerations ? { ...owner, tolerations } : owner;
}

function defaultWanted<W extends Wanted>(wanted: W): W {
  const allocationMode = wanted.allocationMode || 'ExactCount';
  return {
    ...defaultTolerations(wanted),
    allocationMode,
    ...(allocationMode === 'ExactCount' && { count: wanted.count || 1 }),
  };
}

export function defaultClaim<S extends v1.ResourceClaimSpec>(spec: S): S {
  const requests = spec.devices.requests.map((request) => ({
    ...request,
    ...(request.exactly && { exactly: defaultWanted(request.exactly) }),
    ...(request.firstAvailable && { firstAvailable: request.firstAvailable.map(defaultWanted) }),
  }));
  return { ...spec, devices: { ...spec.devices, requests } };
}

function amountErrors({ allocationMode = '', count = 0 }: Wanted, path: string): readonly FieldError[] {
  switch (allocationMode) {
    case 'All':
      if (count === 0) return [];
      return [invalidField(`${path}.count`, count, "must not be specified when allocationMode is 'All'")];
    case 'ExactCount':
      return count > 0 ? [] : [invalidField(`${path}.count`, count, 'must be greater than zero')];
    default:
      return [notSupported(`${path}.allocationMode`, allocationMode, ['All', 'ExactCount'])];
  }
}

function tolerationErrors({ key, operator, value = '', effect }: v1.DeviceToleration, path: string) {
  return [
    ...optionalFormatted(`${path}.key`, key, qualifiedNameProblems),
    ...knownValue(`${path}.operator`, operator, ['Equal', 'Exists']),
    ...(operator === 'Exists' && value !== ''
      ? [invalidField(`${path}.value`, value, 'must be empty for operator `Exists`')]
      : []),
    ...(operator === 'Equal' ? optionalFormatted(`${path}.value`, value, labelValueProblems) : []),
    ...knownValue(`${path}.effect`, effect, taintEffects),
  ];
}

function wantedErrors(wanted: Wanted, path: string): readonly FieldError[] {
  return [
    ...requireFormat(`${path}.deviceClassName`, wanted.deviceClassName, dnsSubdomainProblems),
    ...selectorErrors(wanted.selectors, `${path}.selectors`),
    ...amountErrors(wanted, path),
    ...checkEach(wanted.tolerations, `${path}.tolerations`, tolerationErrors),
  ];
}

function requestErrors({ name, exactly, firstAvailable = [] }: v1.DeviceRequest, path: string): readonly FieldError[] {
  const one = 'exactly one of `exactly` or `firstAvailable` is required';
  return [
    ...wordErrors(`${path}.name`, name),
    ...(!exactly && firstAvailable.length === 0 ? [requiredField(path, one)] : []),
    ...(exactly && firstAvailable.length > 0 ? [invalidField(path, null, `${one}, but multiple fields are set`)] : []),
    ...(exactly ? wantedErrors(exactly, `${path}.exactly`) : []),
    ...listErrors(
      firstAvailable,
      `${path}.firstAvailable`,
      (alternative, at) => [...wordErrors(`${at}.name`, alternative.name), ...wantedErrors(alternative, at)],
      { ...byName, max: alternativesMax },
    ),
  ];
}

/**
 * Returns the names by which the requests of a claim can be referenced: `gpu` for a request, and `gpu/large` for one of
 * its subrequests.
 */
export function requestNames({ requests }: v1.DeviceClaim): ReadonlySet<string> {
  return new Set(
    requests.flatMap(({ name, firstAvailable = [] }) => {
      // The list of subrequests is truncated to limit memory use, because the full name of each subrequest repeats the
      // request's name. A request with this many subrequests is rejected anyway.
      const alternatives = firstAvailable.slice(0, 4 * alternativesMax);
      return [name, ...alternatives.map((one) => `${name}/${one.name}`)];
    }),
  );
}

export function referenceErrors(reference: string, path: string, known: ReadonlySet<string>): readonly FieldError[] {
  const unknown =
    "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'";
  return known.has(reference) ? [] : [invalidField(path, reference, unknown)];
}

function referenceListErrors(references: readonly string[] | undefined, path: string, known: ReadonlySet<string>) {
  return listErrors(references, path, (name, at) => referenceErrors(name, at, known), byValue);
}

/** Validates opaque driver data, which must be a JSON object within the size limit. */
export function rawErrors(field: string, raw: unknown): readonly FieldError[] {
  if (raw === undefined || raw === null) return [requiredField(field)];
  if (Buffer.byteLength(stringifyExactJson(raw)) > rawMaxBytes) return [tooLong(field, rawMaxBytes)];
  return isRecord(raw) ? [] : [invalidField(field, '<value omitted>', 'must be a valid JSON object')];
}

export function settingErrors({ opaque }: v1.DeviceConfiguration, path: string): readonly FieldError[] {
  if (!opaque) return [requiredField(`${path}.opaque`)];
  return [
    ...driverErrors(`${path}.opaque.driver`, opaque.driver, 'characters'),
    ...rawErrors(`${path}.opaque.parameters`, opaque.parameters),
  ];
}

export function claimSettingErrors(setting: v1.DeviceClaimConfiguration, path: string, known: ReadonlySet<string>) {
  return [...referenceListErrors(setting.requests, `${path}.requests`, known), ...settingErrors(setting, path)];
}

function constraintErrors(constraint: v1.DeviceConstraint, path: string, known: ReadonlySet<string>) {
  const { matchAttribute: same, distinctAttribute: distinct } = constraint;
  const needsOne = 'exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set';
  return [
    ...referenceListErrors(constraint.requests, `${path}.requests`, known),
    ...(same === undefined && distinct === undefined ? [requiredField(path, needsOne)] : []),
    ...(same === undefined ? [] : fullAttributeErrors(`${path}.matchAttribute`, same)),
    ...(distinct === undefined || same !== undefined ? [] : fullAttributeErrors(`${path}.distinctAttribute`, distinct)),
  ];
}

export function claimErrors({ devices }: v1.ResourceClaimSpec, path: string): readonly FieldError[] {
  const at = `${path}.devices`;
  const known = requestNames(devices);
  return [
    ...listErrors(devices.requests, `${at}.requests`, requestErrors, byName),
    ...listErrors(devices.constraints, `${at}.constraints`, (one, place) => constraintErrors(one, place, known)),
    ...listErrors(devices.config, `${at}.config`, (one, place) => claimSettingErrors(one, place, known)),
  ];
}
