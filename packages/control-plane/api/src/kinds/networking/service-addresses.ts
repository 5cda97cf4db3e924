/**
 * Defines the ServiceCIDR kind (a range from which cluster IPs are allocated) and the IPAddress kind (a record of one
 * allocated IP).
 */
import { parseIpRange, shortIpv6 } from '@flotilla/base';
import { ageColumn, nameColumn, none, textColumn } from '../../columns.ts';
import { defineKind } from '../../registration/define-kind.ts';
import { type FieldError, invalidField, requiredField } from '../../field-error.ts';
import type { IPAddress, ServiceCIDR } from '../../object.ts';
import { loadModel } from '../../schema/model-of.ts';
import { ipErrors, rangeErrors } from '../../validation/addresses.ts';
import { checkEach, requireFormat, optionalFormatted } from '../../validation/checks.ts';
import { changeErrors } from '../../validation/declared.ts';
import { checkImmutable } from '../../validation/metadata.ts';
import { dnsSubdomainProblems, pathSegmentProblems } from '../../validation/names.ts';
import { withResetMetadata } from '../../object-rules.ts';

const shared = { group: 'networking.k8s.io', version: 'v1', namespaced: false } as const;
/**
 * Validates the name of an IPAddress. The name must be an IP address in canonical form, so that each address has
 * exactly one name.
 */
function addressNameProblems(name: string): readonly string[] {
  const errors = ipErrors('', name);
  const short = shortIpv6(name);
  if (errors.length > 0) return ['must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)'];
  return short === name ? [] : [`must be in canonical form ("${short}")`];
}

function parentErrors({ spec: { parentRef } }: IPAddress): readonly FieldError[] {
  const path = 'spec.parentRef';
  if (!parentRef) return [requiredField(path)];
  return [
    ...optionalFormatted(`${path}.group`, parentRef.group, dnsSubdomainProblems),
    ...requireFormat(`${path}.resource`, parentRef.resource, pathSegmentProblems),
    ...requireFormat(`${path}.name`, parentRef.name, pathSegmentProblems),
    ...optionalFormatted(`${path}.namespace`, parentRef.namespace, pathSegmentProblems),
  ];
}

export const ipAddresses = defineKind<IPAddress>({
  ...shared,
  kind: 'IPAddress',
  plural: 'ipaddresses',
  shortNames: ['ip'],
  model: loadModel('networking/v1', 'IPAddress'),
  nameRule: addressNameProblems,
  columns: [
    nameColumn,
    textColumn({ name: 'ParentRef', description: 'The object that the address is allocated to.' }, ({ spec }) => {
      if (!spec.parentRef) return none;
      const { group = '', resource, namespace = '', name } = spec.parentRef;
      return [group === '' ? resource : `${resource}.${group}`, namespace, name]
        .filter((part) => part !== '')
        .join('/');
    }),
  ],
  validate: parentErrors,
  validateUpdate: (object, old) => [
    ...parentErrors(object),
    ...changeErrors('spec.parentRef', object.spec.parentRef, old.spec.parentRef),
  ],
});

function rangesErrors({ spec }: ServiceCIDR): readonly FieldError[] {
  const { cidrs = [] } = spec;
  if (cidrs.length === 0) return [requiredField('spec.cidrs', 'at least one CIDR required')];
  const families = cidrs.map((cidr) => parseIpRange(cidr)?.family);
  return [
    ...checkEach(cidrs, 'spec.cidrs', (cidr, path) => rangeErrors(path, cidr)),
    ...(cidrs.length > 2 || (cidrs.length === 2 && families[0] === families[1])
      ? [
          invalidField(
            'spec.cidrs',
            cidrs,
            'may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64',
          ),
        ]
      : []),
  ];
}

/**
 * Validates an update of a ServiceCIDR. Existing CIDRs are immutable, but a CIDR of the other IP family may be added.
 */
function rangeChangeErrors(object: ServiceCIDR, old: ServiceCIDR): readonly FieldError[] {
  const [{ cidrs = [] }, { cidrs: before = [] }] = [object.spec, old.spec];
  const isAdded = before.length === 1 && cidrs.length === 2;
  if (cidrs.length !== before.length && !isAdded) return checkImmutable('spec.cidrs', cidrs, before);
  return [
    ...checkEach(before, 'spec.cidrs', (cidr, path, index) => checkImmutable(path, cidrs[index], cidr)),
    ...(isAdded ? rangesErrors(object) : []),
  ];
}

export const serviceCidrs = defineKind<ServiceCIDR>({
  ...shared,
  kind: 'ServiceCIDR',
  plural: 'servicecidrs',
  model: loadModel('networking/v1', 'ServiceCIDR'),
  nameRule: dnsSubdomainProblems,
  checksNameOnCreateOnly: true,
  columns: [
    nameColumn,
    textColumn({ name: 'CIDRs', description: 'The ranges.' }, ({ spec }) => (spec.cidrs ?? []).join(',')),
    ageColumn,
  ],
  validate: rangesErrors,
  validateUpdate: rangeChangeErrors,
  strategy: { statusKeeps: [['metadata']], prepareForStatusUpdate: withResetMetadata },
});
