/**
 * Defines the Endpoints kind, which lists the backend addresses of a Service. It is the predecessor of EndpointSlice.
 */
import { ageColumn, nameColumn, none, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, requiredField } from '../../field-error.ts';
import type { EndpointAddress, EndpointSubset, Endpoints } from '../../object.ts';
import { protocols } from '../../pod/validation/container.ts';
import { loadModel } from '../../schema/model-of.ts';
import { endpointIpErrors, ipErrors, ipWarnings } from '../../validation/addresses.ts';
import { checkEach, requireFormat, givenFormatted, requireOneOf, optionalFormatted } from '../../validation/checks.ts';
import { invalidAll } from '../../validation/metadata.ts';
import {
  dnsLabelProblems,
  dnsSubdomainProblems,
  portNumberProblems,
  qualifiedNameProblems,
} from '../../validation/names.ts';

function addressErrors({ ip, hostname, nodeName }: EndpointAddress, path: string): readonly FieldError[] {
  return [
    ...ipErrors(`${path}.ip`, ip),
    ...optionalFormatted(`${path}.hostname`, hostname, dnsLabelProblems),
    ...givenFormatted(`${path}.nodeName`, nodeName, dnsSubdomainProblems),
    ...endpointIpErrors(`${path}.ip`, ip),
  ];
}

function subsetErrors({ addresses = [], notReadyAddresses = [], ports = [] }: EndpointSubset, path: string) {
  return [
    ...(addresses.length + notReadyAddresses.length === 0
      ? [requiredField(path, 'must specify `addresses` or `notReadyAddresses`')]
      : []),
    ...checkEach(addresses, `${path}.addresses`, addressErrors),
    ...checkEach(notReadyAddresses, `${path}.notReadyAddresses`, addressErrors),
    ...checkEach(ports, `${path}.ports`, ({ name, port, protocol, appProtocol }, at) => [
      ...(ports.length > 1 ? requireFormat : optionalFormatted)(`${at}.name`, name, dnsLabelProblems),
      ...invalidAll(`${at}.port`, port, portNumberProblems(port)),
      ...requireOneOf(`${at}.protocol`, protocol, protocols),
      ...givenFormatted(`${at}.appProtocol`, appProtocol, qualifiedNameProblems),
    ]),
  ];
}

/** The maximum number of addresses to show in the Endpoints column. The rest are summarized as `+ N more...`. */
const shownMax = 3;

/**
 * Returns the first few `ip:port` combinations of a subset. Only those that can be shown are built, because even a
 * small object can have a huge number of combinations.
 */
function firstPairs({ addresses = [], ports = [] }: EndpointSubset): readonly string[] {
  const suffixes = ports.length === 0 ? [''] : ports.slice(0, shownMax).map(({ port }) => `:${port}`);
  return addresses.slice(0, shownMax).flatMap(({ ip }) => suffixes.map((suffix) => ip + suffix));
}

function endpointsText({ subsets = [] }: Endpoints): string {
  const count = subsets.reduce(
    (sum, { addresses = [], ports = [] }) => sum + addresses.length * (ports.length || 1),
    0,
  );
  if (count === 0) return none;
  const shown = subsets.flatMap(firstPairs).slice(0, shownMax).join(',');
  return count > shownMax ? `${shown} + ${count - shownMax} more...` : shown;
}

export const endpoints = defineKind<Endpoints>({
  group: '',
  version: 'v1',
  kind: 'Endpoints',
  plural: 'endpoints',
  shortNames: ['ep'],
  namespaced: true,
  deprecation: 'v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice',
  model: loadModel('core/v1', 'Endpoints'),
  storagePrefix: '/registry/services/endpoints/',
  nameRule: dnsSubdomainProblems,
  columns: [
    nameColumn,
    textColumn({ name: 'Endpoints', description: 'The addresses and ports of the backends.' }, endpointsText),
    ageColumn,
  ],
  defaults: (object) => {
    const { subsets } = object;
    if (!subsets) return object;
    const withProtocols = subsets.map(({ ports, ...subset }) => ({
      ...subset,
      ...(ports && { ports: ports.map((port) => ({ ...port, protocol: port.protocol ?? 'TCP' })) }),
    }));
    return { ...object, subsets: withProtocols };
  },
  validate: ({ subsets }) => checkEach(subsets, 'subsets', subsetErrors),
  warnings: ({ subsets }) =>
    checkEach(subsets, 'subsets', (subset, path) =>
      (['addresses', 'notReadyAddresses'] as const).flatMap((list) =>
        checkEach(subset[list], `${path}.${list}`, ({ ip }, at) => ipWarnings(`${at}.ip`, ip)),
      ),
    ),
  strategy: { allowCreateOnUpdate: true },
});
