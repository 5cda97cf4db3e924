/** Finds the endpoints that have DNS names, and converts between IP addresses and DNS names. */
import { isIP } from 'node:net';
import type { EndpointSlice, Service } from '@flotilla/api';
import { shortIpv6 } from '@flotilla/base';
import type { ClusterRecords } from './records.ts';

/** The address and DNS hostname of a ready endpoint. */
export interface Place {
  readonly address: string;
  /** The endpoint's hostname or, if it has none, its IP address written with dashes (`10-244-0-3`). */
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

/**
 * Returns the ready endpoints of headless Services that have the given IP address. Endpoints of other Services have no
 * DNS names.
 */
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

/**
 * Converts a DNS label such as `10-244-0-3` or `fd00-244--3` to an IP address. Returns undefined if the label does not
 * encode an address.
 */
export function addressFromDashes(label: string): string | undefined {
  const address = /^\d+-\d+-\d+-\d+$/u.test(label) ? label.replaceAll('-', '.') : label.replaceAll('-', ':');
  return isIP(address) === 0 ? undefined : address;
}

/**
 * Returns the IP address of a reverse lookup name: `3.0.244.10.in-addr.arpa`, or 32 hexadecimal digits followed by
 * `ip6.arpa`. Returns undefined for other names.
 */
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
