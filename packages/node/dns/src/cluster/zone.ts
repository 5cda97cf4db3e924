/**
 * Resolves the names of a cluster according to the Kubernetes DNS specification 1.1. There is no table of records. A
 * name is parsed to find the Service, port or endpoint that it refers to, and the answer is built from the current
 * state of that object.
 *
 *     web.shop.svc.cluster.local               a Service's cluster IP, or its endpoints if it is headless
 *     _http._tcp.web.shop.svc.cluster.local    the Service's port with the name `http`
 *     a-0.web.shop.svc.cluster.local           one endpoint of a headless Service
 *     10-244-0-3.shop.pod.cluster.local        a pod, by its IP address
 *     my_db.a.b.2.shop.net.cluster.local       our extension: the alias `my_db` on 2 Compose networks, a and then b
 *     3.0.244.10.in-addr.arpa                  a reverse lookup
 */
import { isIP } from 'node:net';
import type { EndpointSlice, Service } from '@flotilla/api';
import { memoizedWeakly } from '@flotilla/base';
import type { Answer } from 'dns-packet';
import { type Place, addressFromDashes, addressFromReverse, endpointsAt, listEndpointPlaces } from './places.ts';
import type { ClusterRecords } from './records.ts';

interface NameQuestion {
  readonly name: string;
  /** The requested record type, e.g. `A`. */
  readonly type: string;
}

export type Found =
  /** The name exists. `answers` is empty if the name has no records of the requested type. */
  | { readonly type: 'records'; readonly answers: readonly Answer[]; readonly additionals?: readonly Answer[] }
  /** The name is an alias (CNAME) for another name, which may be outside the cluster. */
  | { readonly type: 'alias'; readonly target: string }
  | { readonly type: 'unknown' }
  /** The name is outside the cluster's zone, so the query should be forwarded to the upstream servers. */
  | { readonly type: 'elsewhere' };

export interface Zone {
  readonly domain: string;
  /** A counter that increases whenever an object that affects the zone changes. */
  readonly changes: number;
  find(question: NameQuestion): Found;
  /** The zone's SOA record, which is included in negative answers. */
  readonly authority: Answer;
}

const version = '1.1.0';
/** The TTL of all cluster records, in seconds. It is short because the answers change with the cluster. */
export const ttl = 5;
const nothing: Found = { type: 'records', answers: [] };
const unknown: Found = { type: 'unknown' };

/**
 * Creates the DNS zone of a cluster.
 * @param domain the cluster domain, e.g. `cluster.local`
 */
export function createZone(domain: string, records: ClusterRecords): Zone {
  const suffix = `.${domain}`;
  const nameServer = `ns.dns${suffix}`;
  const { whole, part, reverse, placesOf } = serviceNames(suffix, records);
  const authority: Answer = {
    type: 'SOA',
    name: domain,
    ttl,
    data: {
      mname: nameServer,
      rname: `hostmaster${suffix}`,
      serial: 1,
      refresh: 7200,
      retry: 1800,
      expire: 86_400,
      minimum: ttl,
    },
  };

  return {
    domain,
    authority,
    get changes() {
      return records.changes;
    },
    find,
  };

  function find(question: NameQuestion): Found {
    const name = question.name.toLowerCase();
    if (name === domain) return apex(question);
    if (name.endsWith(suffix)) return inside(name.slice(0, -suffix.length).split('.').reverse(), question);
    const address = addressFromReverse(name);
    return address === undefined ? { type: 'elsewhere' } : reverse(address, question);
  }

  function apex({ name, type }: NameQuestion): Found {
    if (type === 'SOA') return { type: 'records', answers: [authority] };
    return type === 'NS' ? { type: 'records', answers: [{ type, name, ttl, data: nameServer }] } : nothing;
  }

  /** Resolves a name below the cluster domain, given its other labels from right to left: `svc`, `shop`, `web`. */
  function inside(labels: readonly string[], question: NameQuestion): Found {
    const [first = '', namespace, name, ...rest] = labels;
    if (labels.length === 1 && first === 'dns-version') return text(question, version);
    if (first === 'dns' && labels.length <= 2) return nameServerAddress(namespace, question);
    if (first !== 'svc' && first !== 'pod' && first !== 'net') return unknown;
    if (namespace === undefined) return nothing;
    if (!records.hasNamespace(namespace)) return unknown;
    if (name === undefined) return nothing;
    if (first === 'net') return aliased(namespace, [name, ...rest], question);
    if (first === 'pod') {
      const address = rest.length === 0 ? addressFromDashes(name) : undefined;
      return address === undefined ? unknown : addresses(question, [address]);
    }
    const service = records.service(namespace, name);
    if (!service) return unknown;
    return rest.length === 0 ? whole(service, question) : part(service, rest, question);
  }

  /**
   * Resolves a Docker network alias, such as `my_db.a.b.2.shop.net.cluster.local`.
   * @param labels the labels before the namespace, from right to left: the number of networks (`2`), the networks (`b`,
   *   `a`) and the alias (`my_db`)
   */
  function aliased(namespace: string, [count, ...labels]: readonly string[], question: NameQuestion): Found {
    const alias = labels.slice(Number(count)).reverse().join('.');
    const found = labels
      .slice(0, Number(count))
      .map((network) => findAlias(namespace, { alias, network }))
      .findLast((some) => some !== undefined);
    return found?.length ? addresses(question, [...new Set(found)]) : unknown;
  }

  /**
   * Returns the addresses of an alias, or undefined if no Service has the alias. If a Service has the alias `web-#`,
   * then `web-2` resolves to that Service's second endpoint.
   */
  function findAlias(namespace: string, name: { alias: string; network: string }): readonly string[] | undefined {
    const addressesFor = (one: Service): readonly string[] =>
      isHeadless(one) ? placesOf(one).map(({ address }) => address) : addressesOf(one);
    const services = records.aliased(namespace, name);
    if (services.length > 0) return services.flatMap(addressesFor);
    const [, stem, number] = /^(.+-)([1-9]\d*)$/u.exec(name.alias) ?? [];
    const [replicated] = stem === undefined ? [] : records.aliased(namespace, { ...name, alias: `${stem}#` });
    if (!replicated) return undefined;
    // Pick the endpoint separately for each IP family, because a dual-stack Service lists each endpoint once per
    // family.
    return [4, 6].flatMap((family) => {
      const ofFamily = addressesFor(replicated).filter((address) => isIP(address) === family);
      return ofFamily.sort()[Number(number) - 1] ?? [];
    });
  }

  function nameServerAddress(label: string | undefined, question: NameQuestion): Found {
    if (label === undefined) return nothing;
    const own = records.service('kube-system', 'kube-dns');
    return label === 'ns' ? addresses(question, own ? addressesOf(own) : []) : unknown;
  }
}

/**
 * Returns the functions that resolve the names of a Service: its own name, the names below that name, and the reverse
 * lookups of its addresses.
 */
function serviceNames(suffix: string, records: ClusterRecords) {
  return { whole, part, reverse, placesOf };

  function whole(service: Service, question: NameQuestion): Found {
    const { type, externalName = '' } = service.spec;
    if (type === 'ExternalName') return { type: 'alias', target: externalName.replace(/\.$/u, '') };
    if (!isHeadless(service)) return addresses(question, addressesOf(service));
    const places = placesOf(service);
    return places.length === 0 ? unknown : addresses(question, [...new Set(places.map(({ address }) => address))]);
  }

  /**
   * Resolves a name below a Service's name, which refers to an endpoint or a port.
   * @param labels the labels before the Service's name, from right to left: `a-0` for an endpoint, or `_tcp`, `_http`
   *   for a port
   */
  function part(service: Service, labels: readonly string[], question: NameQuestion): Found {
    const [first = '', second, ...rest] = labels;
    if (rest.length > 0 || service.spec.type === 'ExternalName') return unknown;
    if (first.startsWith('_')) return port(service, { protocol: first.slice(1), label: second }, question);
    if (second !== undefined || !isHeadless(service)) return unknown;
    const places = placesOf(service).filter(({ hostname }) => hostname === first);
    return places.length === 0 ? unknown : addresses(question, [...new Set(places.map(({ address }) => address))]);
  }

  function port(service: Service, { protocol, label }: PortLabels, question: NameQuestion): Found {
    const listing: readonly (Service | EndpointSlice)[] = isHeadless(service)
      ? records.slicesOf(service.metadata.namespace ?? '', service.metadata.name)
      : [service];
    const found = listing.flatMap((object) => {
      const ofProtocol = namedPortsOf(object).get(protocol);
      // A name without a port label (`_tcp.web…`) exists if the protocol has any named port, so the port number does
      // not matter.
      const number = label === undefined ? ofProtocol && 0 : ofProtocol?.get(label);
      if (number === undefined) return [];
      const targets =
        'addressType' in object
          ? listEndpointPlaces([object]).map(({ address, hostname }) => ({
              address,
              target: `${hostname}.${nameOf(service)}`,
            }))
          : addressesOf(service).map((address) => ({ address, target: nameOf(service) }));
      return targets.map((target) => ({ ...target, port: number }));
    });
    if (found.length === 0) return unknown;
    if (label === undefined || question.type !== 'SRV') return nothing;
    const { name } = question;
    // All distinct SRV targets of a Service get the same weight.
    const targets = new Map(found.map((one) => [`${one.target}:${one.port}`, one]));
    const weight = Math.max(1, Math.floor(100 / targets.size));
    return {
      type: 'records',
      answers: [...targets.values()].map(({ target, port: number }) => ({
        type: 'SRV',
        name,
        ttl,
        data: { priority: 0, weight, port: number, target },
      })),
      additionals: found.map(({ target, address }) => addressRecord(target, address)),
    };
  }

  function reverse(address: string, { name, type }: NameQuestion): Found {
    const targets = [
      ...records.servicesAt(address).map(nameOf),
      ...endpointsAt(records, address).map(({ service, hostname }) => `${hostname}.${nameOf(service)}`),
    ];
    if (targets.length === 0) return { type: 'elsewhere' };
    return type === 'PTR'
      ? { type: 'records', answers: targets.map((data) => ({ type: 'PTR', name, ttl, data })) }
      : nothing;
  }

  function placesOf({ metadata }: Service): readonly Place[] {
    return listEndpointPlaces(records.slicesOf(metadata.namespace ?? '', metadata.name));
  }

  function nameOf({ metadata }: Service): string {
    return `${metadata.name}.${metadata.namespace}.svc${suffix}`;
  }
}

interface PortLabels {
  readonly protocol: string;
  readonly label: string | undefined;
}

/**
 * Returns the named ports of a Service or EndpointSlice, as a map from protocol to DNS label (such as `_http`) to port
 * number. The result is memoized, so that queries stay cheap for a Service with thousands of ports.
 */
const namedPortsOf = memoizedWeakly((object: Service | EndpointSlice) => {
  const byProtocol = new Map<string, Map<string, number>>();
  for (const { name, protocol = 'TCP', port = 0 } of ('spec' in object ? object.spec.ports : object.ports) ?? []) {
    if (!name) continue;
    const byLabel = byProtocol.get(protocol.toLowerCase()) ?? new Map<string, number>();
    byProtocol.set(protocol.toLowerCase(), byLabel.set(`_${name}`, port));
  }
  return byProtocol;
});

export function isHeadless({ spec }: Service): boolean {
  return spec.clusterIP === 'None';
}

function addressesOf({ spec: { clusterIP = '', clusterIPs = [clusterIP] } }: Service): readonly string[] {
  return clusterIPs.filter((address) => isIP(address) !== 0);
}

function addresses({ name, type }: NameQuestion, all: readonly string[]): Found {
  const answers = all.map((address) => addressRecord(name, address)).filter((answer) => answer.type === type);
  return { type: 'records', answers };
}

function addressRecord(name: string, address: string): Answer {
  return { type: isIP(address) === 6 ? 'AAAA' : 'A', name, ttl, data: address };
}

function text({ name, type }: NameQuestion, data: string): Found {
  return type === 'TXT' ? { type: 'records', answers: [{ type, name, ttl, data }] } : nothing;
}
