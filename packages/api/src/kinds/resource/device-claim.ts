/** Which devices a claim asks for. Expressions in CEL are not compiled here. */
import { isRecord } from '@flotilla/base';
import { type FieldError, duplicate, invalid, missing, notSupported, tooLong, tooMany } from '../../field-error.ts';
import type { resourceV1 as v1 } from '../../object.ts';
import { each, notEmpty, repeated } from '../../validation/checks.ts';
import { invalidAll } from '../../validation/metadata.ts';
import { dnsSubdomainProblems } from '../../validation/names.ts';
import { driverErrors, fullAttributeErrors, wordErrors } from './device-names.ts';

/** The most requests, constraints, settings and selectors. */
const itemsMax = 32;
const alternativesMax = 8;
const expressionMaxBytes = 10 * 1024;
const parametersMaxBytes = 10 * 1024;

type Wanted = Pick<v1.ExactDeviceRequest, 'deviceClassName' | 'selectors' | 'allocationMode' | 'count' | 'tolerations'>;

function defaultWanted<W extends Wanted>(wanted: W): W {
  const allocationMode = wanted.allocationMode || 'ExactCount';
  return { ...wanted, allocationMode, ...(allocationMode === 'ExactCount' && { count: wanted.count || 1 }) };
}

export function defaultClaim<S extends v1.ResourceClaimSpec>(spec: S): S {
  const requests = spec.devices.requests.map((request) => ({
    ...request,
    ...(request.exactly && { exactly: defaultWanted(request.exactly) }),
    ...(request.firstAvailable && { firstAvailable: request.firstAvailable.map(defaultWanted) }),
  }));
  return { ...spec, devices: { ...spec.devices, requests } };
}

export function countErrors(items: readonly unknown[] | undefined, path: string, max = itemsMax) {
  const count = items?.length ?? 0;
  return count > max ? [tooMany(path, count, max)] : [];
}

export function selectorErrors(selectors: readonly v1.DeviceSelector[] | undefined, path: string) {
  return [
    ...countErrors(selectors, path),
    ...each(selectors, path, ({ cel }, at) => {
      if (!cel) return [missing(`${at}.cel`)];
      const isLong = Buffer.byteLength(cel.expression) > expressionMaxBytes;
      return isLong
        ? [tooLong(`${at}.cel.expression`, expressionMaxBytes)]
        : notEmpty(`${at}.cel.expression`, cel.expression);
    }),
  ];
}

function amountErrors({ allocationMode = '', count = 0 }: Wanted, path: string): readonly FieldError[] {
  switch (allocationMode) {
    case 'All':
      if (count === 0) return [];
      return [invalid(`${path}.count`, count, "must not be specified when allocationMode is 'All'")];
    case 'ExactCount':
      return count > 0 ? [] : [invalid(`${path}.count`, count, 'must be greater than zero')];
    default:
      return [notSupported(`${path}.allocationMode`, allocationMode, ['All', 'ExactCount'])];
  }
}

function wantedErrors(wanted: Wanted, path: string): readonly FieldError[] {
  const { deviceClassName } = wanted;
  return [
    ...(deviceClassName === ''
      ? [missing(`${path}.deviceClassName`)]
      : invalidAll(`${path}.deviceClassName`, deviceClassName, dnsSubdomainProblems(deviceClassName))),
    ...selectorErrors(wanted.selectors, `${path}.selectors`),
    ...amountErrors(wanted, path),
  ];
}

function requestErrors({ name, exactly, firstAvailable = [] }: v1.DeviceRequest, path: string): readonly FieldError[] {
  const one = 'exactly one of `exactly` or `firstAvailable` is required';
  const again = repeated(firstAvailable, (alternative) => alternative.name);
  const at = `${path}.firstAvailable`;
  return [
    ...wordErrors(`${path}.name`, name),
    ...(!exactly && firstAvailable.length === 0 ? [missing(path, one)] : []),
    ...(exactly && firstAvailable.length > 0 ? [invalid(path, null, `${one}, but multiple fields are set`)] : []),
    ...(exactly ? wantedErrors(exactly, `${path}.exactly`) : []),
    ...countErrors(firstAvailable, at, alternativesMax),
    ...each(firstAvailable, at, (alternative, place, index) => [
      ...wordErrors(`${place}.name`, alternative.name),
      ...wantedErrors(alternative, place),
      ...(again.has(index) ? [duplicate(place, alternative.name)] : []),
    ]),
  ];
}

/** `gpu`, or `gpu/large` for one of its alternatives. */
export function requestNames({ requests }: v1.DeviceClaim): ReadonlySet<string> {
  return new Set(
    requests.flatMap(({ name, firstAvailable = [] }) => [name, ...firstAvailable.map((one) => `${name}/${one.name}`)]),
  );
}

export function referenceErrors(reference: string, path: string, known: ReadonlySet<string>): readonly FieldError[] {
  const unknown =
    "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'";
  return known.has(reference) ? [] : [invalid(path, reference, unknown)];
}

function referenceListErrors(references: readonly string[] | undefined, path: string, known: ReadonlySet<string>) {
  const again = repeated(references, (name) => name);
  return [
    ...countErrors(references, path),
    ...each(references, path, (name, at, index) => [
      ...referenceErrors(name, at, known),
      ...(again.has(index) ? [duplicate(at, name)] : []),
    ]),
  ];
}

export function settingErrors({ opaque }: v1.DeviceConfiguration, path: string): readonly FieldError[] {
  if (!opaque) return [missing(`${path}.opaque`)];
  const { driver, parameters } = opaque;
  const at = `${path}.opaque.parameters`;
  return [
    ...driverErrors(`${path}.opaque.driver`, driver),
    ...(parameters === undefined || parameters === null ? [missing(at)] : []),
    ...(isRecord(parameters) || parameters === undefined || parameters === null
      ? []
      : [invalid(at, '<value omitted>', 'must be a valid JSON object')]),
    ...(Buffer.byteLength(JSON.stringify(parameters ?? null)) > parametersMaxBytes
      ? [tooLong(at, parametersMaxBytes)]
      : []),
  ];
}

function constraintErrors(constraint: v1.DeviceConstraint, path: string, known: ReadonlySet<string>) {
  const { matchAttribute: same, distinctAttribute: distinct } = constraint;
  const needsOne = 'exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set';
  return [
    ...referenceListErrors(constraint.requests, `${path}.requests`, known),
    ...(same === undefined && distinct === undefined ? [missing(path, needsOne)] : []),
    ...(same === undefined ? [] : fullAttributeErrors(`${path}.matchAttribute`, same)),
    ...(distinct === undefined ? [] : fullAttributeErrors(`${path}.distinctAttribute`, distinct)),
  ];
}

export function claimErrors({ devices }: v1.ResourceClaimSpec, path: string): readonly FieldError[] {
  const at = `${path}.devices`;
  const known = requestNames(devices);
  const again = repeated(devices.requests, ({ name }) => name);
  return [
    ...countErrors(devices.requests, `${at}.requests`),
    ...each(devices.requests, `${at}.requests`, (request, place, index) => [
      ...requestErrors(request, place),
      ...(again.has(index) ? [duplicate(place, request.name)] : []),
    ]),
    ...countErrors(devices.constraints, `${at}.constraints`),
    ...each(devices.constraints, `${at}.constraints`, (constraint, place) =>
      constraintErrors(constraint, place, known),
    ),
    ...countErrors(devices.config, `${at}.config`),
    ...each(devices.config, `${at}.config`, (setting, place) => [
      ...referenceListErrors(setting.requests, `${place}.requests`, known),
      ...settingErrors(setting, place),
    ]),
  ];
}
