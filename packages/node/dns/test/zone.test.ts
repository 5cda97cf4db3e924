/**
 * Generates random clusters, and compares the zone's answer for every name with a table of the records that the
 * Kubernetes DNS specification requires.
 */
import fc from 'fast-check';
import t from 'tap';
import type { EndpointSlice, Service } from '@flotilla/api';
import { type ClusterRecords, type Found, createZone } from '@flotilla/dns';

const domain = 'cluster.local';

interface Endpoint {
  readonly address: string;
  readonly hostname: string | undefined;
  readonly ready: boolean;
}
interface ClusterService {
  readonly namespace: string;
  readonly name: string;
  readonly kind: 'address' | 'headless' | 'external';
  readonly address: string;
  readonly ports: readonly { readonly name: string; readonly protocol: string; readonly port: number }[];
  readonly endpoints: readonly Endpoint[];
}

const namespaces = ['shop', 'web'];
const address = (range: string) => fc.integer({ min: 1, max: 9 }).map((last) => `${range}.${last}`);
const clusterService: fc.Arbitrary<ClusterService> = fc.record({
  namespace: fc.constantFrom(...namespaces),
  name: fc.constantFrom('a', 'b', 'svc'),
  kind: fc.constantFrom('address', 'headless', 'headless', 'external'),
  address: address('10.96.0'),
  ports: fc.uniqueArray(
    fc.record({
      name: fc.constantFrom('', 'http', 'dns'),
      protocol: fc.constantFrom('TCP', 'UDP'),
      port: fc.constantFrom(53, 80),
    }),
    { selector: ({ name }) => name, maxLength: 3 },
  ),
  endpoints: fc.uniqueArray(
    fc.record({
      address: address('10.244.0'),
      hostname: fc.option(fc.constantFrom('a', 'x-0'), { nil: undefined }),
      ready: fc.boolean(),
    }),
    { selector: (one) => one.address, maxLength: 4 },
  ),
});
const clusters = fc.uniqueArray(clusterService, {
  selector: ({ namespace, name }) => `${namespace}/${name}`,
  maxLength: 5,
});

function recordsOf(services: readonly ClusterService[]): ClusterRecords {
  const objects = services.map((one): Service => {
    const { namespace, name, kind, ports } = one;
    const clusterIP = kind === 'headless' ? 'None' : one.address;
    const spec =
      kind === 'external'
        ? { type: 'ExternalName', externalName: 'Example.com.' }
        : { clusterIP, clusterIPs: [clusterIP] };
    return {
      apiVersion: 'v1',
      kind: 'Service',
      metadata: { namespace, name, uid: `${namespace}/${name}` },
      spec: { ...spec, ports },
    };
  });
  const slices = services.map(({ namespace, name, ports, endpoints }): EndpointSlice => ({
    apiVersion: 'discovery.k8s.io/v1',
    kind: 'EndpointSlice',
    metadata: { namespace, name, labels: { 'kubernetes.io/service-name': name } },
    addressType: 'IPv4',
    ports,
    endpoints: endpoints.map(({ address: ip, hostname, ready }) => ({
      addresses: [ip],
      hostname,
      conditions: { ready },
    })),
  }));
  return {
    changes: 0,
    hasNamespace: (name) => namespaces.includes(name),
    service: (namespace, name) =>
      objects.find(({ metadata }) => metadata.namespace === namespace && metadata.name === name),
    slicesOf: (namespace, name) =>
      slices.filter(({ metadata }) => metadata.namespace === namespace && metadata.name === name),
    aliased: () => [],
    servicesAt: (ip) => objects.filter(({ spec }) => spec.clusterIP === ip),
    slicesAt: (ip) => slices.filter(({ endpoints }) => endpoints.some(({ addresses }) => addresses.includes(ip))),
  };
}

/** Returns all DNS records that the specification requires for the Services, as lines of the form `name type data`. */
function table(services: readonly ClusterService[]): ReadonlySet<string> {
  const lines = [`dns-version.${domain} TXT 1.1.0`];
  const reverse = (ip: string): string => `${ip.split('.').reverse().join('.')}.in-addr.arpa`;
  for (const { namespace, name, kind, address: own, ports, endpoints } of services) {
    const service = `${name}.${namespace}.svc.${domain}`;
    if (kind === 'external') lines.push(`${service} CNAME Example.com`);
    if (kind === 'address') {
      lines.push(`${service} A ${own}`, `${reverse(own)} PTR ${service}`);
      for (const port of ports) {
        const label = `_${port.name}._${port.protocol.toLowerCase()}`;
        if (port.name !== '') lines.push(`${label}.${service} SRV ${port.port} ${service}`);
      }
    }
    for (const { address: ip, hostname = ip.replaceAll('.', '-'), ready } of endpoints) {
      if (kind !== 'headless' || !ready) continue;
      const place = `${hostname}.${service}`;
      lines.push(`${service} A ${ip}`, `${place} A ${ip}`, `${reverse(ip)} PTR ${place}`);
      for (const port of ports) {
        const label = `_${port.name}._${port.protocol.toLowerCase()}`;
        if (port.name !== '') lines.push(`${label}.${service} SRV ${port.port} ${place}`);
      }
    }
  }
  return new Set(lines);
}

function linesOf(name: string, found: Found): string[] {
  if (found.type === 'alias') return [`${name} CNAME ${found.target}`];
  if (found.type !== 'records') return [];
  return found.answers.map((answer) => {
    if (answer.type === 'SRV') return `${name} SRV ${answer.data.port} ${answer.data.target}`;
    return `${name} ${answer.type} ${'data' in answer && typeof answer.data === 'string' ? answer.data : ''}`;
  });
}

t.test('the zone of a random cluster has exactly the records that the Kubernetes DNS specification requires', (t) => {
  const types = ['A', 'AAAA', 'SRV', 'PTR', 'TXT'];
  fc.assert(
    fc.property(clusters, (services) => {
      const zone = createZone(domain, recordsOf(services));
      const wanted = table(services);
      const names = new Set([...wanted].map((line) => line.split(' ')[0] ?? ''));
      const strange = ['a', 'x-0', '10-244-0-3', '_http._tcp', '_http', '_tcp'].flatMap((label) =>
        services.map(({ namespace, name }) => `${label}.${name}.${namespace}.svc.${domain}`),
      );
      const found = new Set<string>();
      for (const name of [...names, ...strange, `none.shop.svc.${domain}`, `a.none.svc.${domain}`]) {
        const answers = types.map((type) => zone.find({ name, type }));
        for (const answer of answers) for (const line of linesOf(name, answer)) found.add(line);
        // An existing name must not be reported as unknown for any record type, because a resolver stops querying other
        // types after NXDOMAIN.
        const isKnown = [...wanted].some((line) => line.startsWith(`${name} `));
        if (isKnown) answers.forEach((answer) => answer.type === 'unknown' && t.fail(`${name} is known`));
      }
      t.strictSame([...found].sort(), [...wanted].sort());
    }),
    { numRuns: 60 },
  );
  t.end();
});

t.test('the zone resolves pod names, the NS record and intermediate names such as svc.cluster.local', (t) => {
  const zone = createZone(domain, recordsOf([]));
  const answer = (name: string, type = 'A'): string => {
    const found = zone.find({ name, type });
    return found.type === 'records' ? linesOf('', found).join() || 'nothing' : found.type;
  };
  t.equal(answer('10-244-0-3.shop.pod.cluster.local'), ' A 10.244.0.3');
  t.equal(answer('10-244-0-3.none.pod.cluster.local'), 'unknown');
  t.equal(answer('fd00-244--3.shop.pod.cluster.local', 'AAAA'), ' AAAA fd00:244::3');
  t.equal(answer('SHOP.svc.Cluster.Local'), 'nothing');
  t.equal(answer('svc.cluster.local'), 'nothing');
  t.equal(answer('other.cluster.local'), 'unknown');
  t.equal(answer('cluster.local', 'NS'), ' NS ns.dns.cluster.local');
  t.equal(answer('example.com'), 'elsewhere');
  t.equal(answer('4.3.2.1.in-addr.arpa', 'PTR'), 'elsewhere');
  t.end();
});
