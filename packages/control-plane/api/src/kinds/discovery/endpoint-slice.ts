/**
 * Defines the EndpointSlice kind, which lists the backend addresses of a Service. A Service may have many slices, each
 * with at most 1,000 endpoints.
 */
import type { Endpoint, EndpointSlice } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { ageColumn, nameColumn, textColumn } from '../../columns.ts';
import { duplicateField, invalidField, requiredField, tooMany, type FieldError } from '../../field-error.ts';
import type { Column } from '../../kind.ts';
import { deepEqual } from '../../object-rules.ts';
import { protocols } from '../../pod/validation/container.ts';
import { withDefaults } from '../../pod/pod-defaults.ts';
import { endpointIpErrors, ipErrors } from '../../validation/addresses.ts';
import {
  checkEach,
  givenFormatted,
  knownValue,
  requireOneOf,
  optionalFormatted,
  findRepeatedIndexes,
} from '../../validation/checks.ts';
import { changeErrors } from '../../validation/declared.ts';
import { isIP } from 'node:net';
import { defineKind } from '../../registration/define-kind.ts';
import {
  dnsLabelProblems,
  dnsSubdomainProblems,
  labelValueProblems,
  qualifiedNameProblems,
} from '../../validation/names.ts';

const endpointsMax = 1000;
const addressesMax = 100;
const portsMax = 20_000;
const hintsMax = 8;
const shownMax = 3;

/** Formats the first few values of a list for a table cell, for example `a,b,c + 2 more...`. */
function firstOf(values: readonly string[]): string {
  if (values.length === 0) return '<unset>';
  const shown = values.slice(0, shownMax).join(',');
  return values.length > shownMax ? `${shown} + ${values.length - shownMax} more...` : shown;
}

const columns: readonly Column<EndpointSlice>[] = [
  nameColumn,
  textColumn(
    { name: 'AddressType', description: 'The type of the addresses: IPv4, IPv6 or FQDN.' },
    ({ addressType }) => addressType,
  ),
  textColumn({ name: 'Ports', description: 'The first few ports of the slice.' }, ({ ports }) =>
    firstOf(ports.map(({ port, name }) => String(port ?? name ?? '*'))),
  ),
  textColumn({ name: 'Endpoints', description: 'The first few endpoint addresses of the slice.' }, ({ endpoints }) =>
    firstOf(endpoints.flatMap(({ addresses }) => addresses)),
  ),
  ageColumn,
];

/** Validates a fully qualified domain name, such as `www.example.com`. A trailing dot is allowed. */
function domainErrors(field: string, name: string): readonly FieldError[] {
  const plain = name.replace(/\.$/u, '');
  const problems = dnsSubdomainProblems(plain);
  if (name === '') return [requiredField(field)];
  if (problems.length > 0) return [invalidField(field, plain, problems.join(','))];
  return plain.includes('.')
    ? []
    : [invalidField(field, plain, 'should be a domain with at least two segments separated by dots')];
}

function addressErrors(address: string, type: string, path: string, listPath: string): readonly FieldError[] {
  if (type === 'FQDN') return domainErrors(path, address);
  const malformed = ipErrors(path, address);
  if (malformed.length > 0) return malformed;
  return [
    ...(isIP(address) === (type === 'IPv6' ? 6 : 4)
      ? []
      : [invalidField(listPath, address, `must be an ${type} address`)]),
    ...endpointIpErrors(path, address),
  ];
}

function hintErrors(
  hints: readonly { readonly name: string }[] | undefined,
  path: string,
  format: (name: string) => readonly string[],
): readonly FieldError[] {
  if (hints && hints.length > hintsMax) return [tooMany(path, hints.length, hintsMax)];
  const again = findRepeatedIndexes(hints, ({ name }) => `name ${name}`);
  return checkEach(hints, path, ({ name }, at, index) => [
    ...(again.has(index) ? [duplicateField(`${at}.name`, name)] : []),
    ...givenFormatted(`${at}.name`, name, format),
  ]);
}

function endpointErrors({ addresses, nodeName, hostname, hints }: Endpoint, path: string, type: string) {
  const field = `${path}.addresses`;
  return [
    ...(addresses.length === 0 ? [requiredField(field, 'must contain at least 1 address')] : []),
    ...(addresses.length > addressesMax ? [tooMany(field, addresses.length, addressesMax)] : []),
    ...checkEach(addresses, field, (address, at) => addressErrors(address, type, at, field)),
    ...givenFormatted(`${path}.nodeName`, nodeName, dnsSubdomainProblems),
    ...givenFormatted(`${path}.hostname`, hostname, dnsLabelProblems),
    ...hintErrors(hints?.forZones, `${path}.hints.forZones`, labelValueProblems),
    ...hintErrors(hints?.forNodes, `${path}.hints.forNodes`, dnsSubdomainProblems),
  ];
}

function portErrors(ports: EndpointSlice['ports']): readonly FieldError[] {
  if (ports.length > portsMax) return [tooMany('ports', ports.length, portsMax)];
  const again = findRepeatedIndexes(ports, ({ name = '' }) => `name ${name}`);
  return checkEach(ports, 'ports', ({ name = '', protocol, appProtocol }, at, index) => [
    ...optionalFormatted(`${at}.name`, name, dnsLabelProblems),
    ...(again.has(index) ? [duplicateField(`${at}.name`, name)] : []),
    ...knownValue(`${at}.protocol`, protocol, protocols),
    ...givenFormatted(`${at}.appProtocol`, appProtocol, qualifiedNameProblems),
  ]);
}

function validateSlice({ addressType, endpoints, ports }: EndpointSlice, old?: EndpointSlice): readonly FieldError[] {
  const isSettled = old !== undefined && deepEqual(endpoints, old.endpoints);
  return [
    ...requireOneOf('addressType', addressType, ['FQDN', 'IPv4', 'IPv6']),
    ...portErrors(ports),
    ...(endpoints.length > endpointsMax
      ? [tooMany('endpoints', endpoints.length, endpointsMax)]
      : checkEach(isSettled ? [] : endpoints, 'endpoints', (endpoint, at) =>
          endpointErrors(endpoint, at, addressType),
        )),
  ];
}

/**
 * Removes `deprecatedTopology` from the endpoints, because only the v1beta1 API could write that field. An update that
 * leaves the endpoints unchanged keeps the field.
 */
function withoutTopology(slice: EndpointSlice, old?: EndpointSlice): EndpointSlice {
  const { endpoints } = slice;
  if (!endpoints.some(({ deprecatedTopology }) => deprecatedTopology) || deepEqual(endpoints, old?.endpoints))
    return slice;
  return { ...slice, endpoints: endpoints.map((endpoint) => ({ ...endpoint, deprecatedTopology: undefined })) };
}

export const endpointSlices = defineKind<EndpointSlice>({
  group: 'discovery.k8s.io',
  version: 'v1',
  kind: 'EndpointSlice',
  plural: 'endpointslices',
  namespaced: true,
  model: loadModel('discovery/v1', 'EndpointSlice'),
  nameRule: dnsSubdomainProblems,
  columns,
  defaults: (object) => ({
    ...object,
    ...(object.ports && { ports: object.ports.map((port) => withDefaults({ name: '', protocol: 'TCP' }, port)) }),
  }),
  validate: (object) => validateSlice(object),
  validateUpdate: (object, old) => [
    ...validateSlice(object, old),
    ...changeErrors('addressType', object.addressType, old.addressType),
  ],
  warnings: ({ addressType }) => (addressType === 'FQDN' ? ['spec.addressType: FQDN endpoints are deprecated'] : []),
  raisesGeneration: (object, old) => {
    const counted = ({ metadata, ...rest }: EndpointSlice): unknown => ({ ...rest, labels: metadata.labels });
    return !deepEqual(counted(object), counted(old));
  },
  strategy: { prepareForCreate: withoutTopology, prepareForUpdate: withoutTopology },
});
