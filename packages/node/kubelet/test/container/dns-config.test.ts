/**
 * Tests how the kubelet builds a pod's resolv.conf from its `dnsPolicy`, its `dnsConfig` and the node's resolv.conf.
 */
import type { Pod, PodSpec } from '@flotilla/api';
import { formatResolverFile, parseResolverFile } from '@flotilla/base';
import { buildDnsConfig } from '@flotilla/kubelet';
import t from 'tap';

const node = parseResolverFile(`# made by hand
domain old.example
search corp.example example ; the last one counts
nameserver 192.0.2.53
nameserver 2001:db8::53
options ndots:2 rotate
`);
const dns = { clusterDns: ['10.96.0.10'], clusterDomain: 'cluster.local', node: () => node };

function resolverOf(spec: Partial<PodSpec>, of = dns): string {
  const pod: Pod = {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { name: 'p', namespace: 'shop' },
    spec: { containers: [], ...spec },
  };
  return formatResolverFile(buildDnsConfig(pod, of));
}

const ofNode = 'search corp.example example\nnameserver 192.0.2.53\nnameserver 2001:db8::53\noptions ndots:2 rotate\n';
const ofCluster =
  'search shop.svc.cluster.local svc.cluster.local cluster.local corp.example example\nnameserver 10.96.0.10\noptions ndots:5\n';

t.test("a pod's dnsPolicy and hostNetwork select the cluster's or the node's resolver configuration", async (t) => {
  t.equal(resolverOf({}), ofCluster);
  t.equal(resolverOf({ dnsPolicy: 'Default' }), ofNode);
  t.equal(resolverOf({ hostNetwork: true }), ofNode, 'the node’s own network has the node’s names');
  t.equal(resolverOf({ hostNetwork: true, dnsPolicy: 'ClusterFirstWithHostNet' }), ofCluster);
  t.equal(resolverOf({}, { ...dns, clusterDns: [] }), ofNode, 'a cluster without DNS');
});

t.test("a pod's dnsConfig appends name servers and search domains, and overrides resolver options", async (t) => {
  const dnsConfig = {
    nameservers: ['10.96.0.10', '192.0.2.1'],
    searches: ['own.example'],
    options: [{ name: 'ndots', value: '1' }, { name: 'edns0' }],
  };
  t.equal(
    resolverOf({ dnsPolicy: 'None', dnsConfig }),
    'search own.example\nnameserver 10.96.0.10\nnameserver 192.0.2.1\noptions ndots:1 edns0\n',
  );
  t.match(resolverOf({ dnsConfig }), /nameserver 10\.96\.0\.10\nnameserver 192\.0\.2\.1\noptions ndots:1 edns0\n$/);
});

t.test("buildDnsConfig drops the root domain and trailing dots from the node's search list", async (t) => {
  const cases = [
    ['search .', []],
    ['domain .', []],
    ['search corp.example. . corp.example', ['corp.example']],
  ] as const;
  for (const [line, domains] of cases) {
    const own = { ...dns, node: () => parseResolverFile(`nameserver 192.0.2.53\n${line}\n`) };
    const searchesOf = (spec: Partial<PodSpec>) => /^search (.*)/.exec(resolverOf(spec, own))?.[1]?.split(' ') ?? [];
    t.strictSame([searchesOf({}).slice(3), searchesOf({ dnsPolicy: 'Default' })], [domains, domains], line);
  }
});

t.test('a DNS option cannot add a line to resolv.conf', async (t) => {
  const dnsConfig = { options: [{ name: 'ndots', value: '1\nnameserver 192.0.2.9' }] };
  t.equal(resolverOf({ dnsPolicy: 'None', dnsConfig }), 'options ndots:1 nameserver 192.0.2.9\n');
});
