/** Finds the endpoints that have DNS names, and converts between addresses and names. */
import { isIP } from 'node:net';
import type { EndpointSlice, Service } from '@flotilla/api';
import { shortIpv6 } from '@flotilla/base';
import type { ClusterRecords } from './records.ts';

/** An endpoint that is ready. */
export interface Place {
  readonly address: string;
  /** The pod's own, or its address with dashes. */
  readonly hostname: string;
}

export function listEndpointPlaces(slices: readonly EndpointSlice[]): readonly Place[] {
  return slices
    .filter(({ addressType }) => addressType !== 'FQDN')
    .flatMap(({ endpoints }) =>
      endpoints
        .filter(({ conditions }) => conditions?.ready !== false)
        .flatMap(({ addresses, hostname }) =>
          addresses.map((address) => ({ address, hostname: hostname || dashesOf(address) })),
        ),
    );
}

/** The endpoints at an address whose services have no address of their own: only those have names. */
export function endpointsAt(
  records: ClusterRecords,
  wanted: string,
): readonly { readonly service: Service; readonly hostname: string }[] {
  const found = records.slicesAt(wanted).flatMap((slice) => {
    const { namespace = '', labels = {} } = slice.metadata;
    const service = records.service(namespace, labels['kubernetes.io/service-name'] ?? '');
    if (service?.spec.clusterIP !== 'None') return [];
    const place = listEndpointPlaces([slice]).find(({ address }) => address === wanted);
    return place ? [{ service, hostname: place.hostname }] : [];
  });
  return [...new Map(found.map((one) => [`${one.service.metadata.uid} ${one.hostname}`, one])).values()];
}

function dashesOf(address: string): string {
  return address.replace(/[.:]/gu, '-');
}

/** `10-244-0-3`, or `fd00-244--3` for an address of IPv6. */
export function addressFromDashes(label: string): string | undefined {
  const address = /^\d+-\d+-\d+-\d+$/u.test(label) ? label.replaceAll('-', '.') : label.replaceAll('-', ':');
  return isIP(address) === 0 ? undefined : address;
}

/** `3.0.244.10.in-addr.arpa`, or 32 hexadecimal digits below `ip6.arpa`; undefined for other names. */
export function addressFromReverse(name: string): string | undefined {
  const [, four] = /^((?:\d{1,3}\.){3}\d{1,3})\.in-addr\.arpa$/u.exec(name) ?? [];
  if (four !== undefined) {
    const address = four.split('.').reverse().join('.');
    return isIP(address) === 0 ? undefined : address;
  }
  const [, six] = /^((?:[\da-f]\.){31}[\da-f])\.ip6\.arpa$/u.exec(name) ?? [];
  if (six === undefined) return undefined;
  const digits = six.split('.').reverse().join('');
  return shortIpv6(digits.replace(/(.{4})(?=.)/gu, '$1:'));
}
