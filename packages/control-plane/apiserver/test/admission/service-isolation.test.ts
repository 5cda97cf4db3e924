/**
 * Tests the ServiceIsolation admission plugin, which controls the external IPs and node ports that Services may use in
 * a multi-machine cluster.
 */
import { classifyRejection } from '@flotilla/api';
import t from 'tap';
import { type Response, startCluster } from '../support/cluster.ts';
import { service } from '../support/objects.ts';

const cluster = await startCluster({
  serviceClusterIpRange: '10.96.0.0/16',
  serviceNodePortRange: '30000-30009',
  admissionPlugins: { enabled: ['ServiceIsolation'], disabled: [] },
});
t.teardown(() => cluster.stop());
const admin = cluster.client();
const servicesIn = (namespace: string): string => `/api/v1/namespaces/${namespace}/services`;
const configMaps = '/api/v1/namespaces/kube-system/configmaps';
const outcome = ({ code, json }: Response): string => (code < 300 ? 'accepted' : `${code} ${json.message}`);
const nodeAddress = '192.0.2.11';

for (const name of ['first', 'second']) await admin.create('/api/v1/namespaces', { metadata: { name } });
await admin.create('/api/v1/nodes', {
  metadata: { name: 'a', annotations: { 'flotilla.dev/public-addresses': '192.0.2.211' } },
  spec: { podCIDRs: ['10.244.0.0/24'] },
  status: { addresses: [{ type: 'InternalIP', address: nodeAddress }] },
});
await admin.create(configMaps, {
  metadata: { name: 'flotilla-external-ips' },
  data: { 'all.namespaces': '192.0.2.0/24', first: '198.51.100.7,\n10.0.0.0/8 2001:db8::/64' },
});

const tryService = (namespace: string, spec: Readonly<Record<string, unknown>>): Promise<Response> =>
  admin.create(`${servicesIn(namespace)}?dryRun=All`, service('tried', spec));

t.test(
  'a Service cannot have a loopback external IP unless the cluster IP range is itself in the loopback range',
  async (t) => {
    for (const address of ['127.0.0.1', '127.0.0.53', '::1', '0:0:0:0:0:0:0:1']) {
      t.match(
        outcome(await tryService('first', { externalIPs: [address] })),
        /^422 .*externalIPs\[0\].*may not be in the loopback range/,
      );
    }
    const onLoopback = await startCluster();
    t.teardown(() => onLoopback.stop());
    const created = await onLoopback
      .client()
      .create(servicesIn('default'), service('local', { externalIPs: ['127.0.0.1'] }));
    t.equal(outcome(created), 'accepted');
  },
);

t.test(
  "ServiceIsolation admission warns that a Service's external IP will get no traffic if the IP is not allowed or is internal to the cluster",
  async (t) => {
    const notAllowed = /will not be served: an administrator must first allow .*second.*kubectl edit configmap/;
    const cases = [
      ['second', { externalIPs: ['192.0.2.99'] }, undefined],
      ['first', { externalIPs: ['198.51.100.7', '2001:DB8::01'] }, undefined],
      ['second', { externalIPs: ['198.51.100.7'] }, notAllowed],
      ['second', { externalIPs: ['::c000:263'] }, notAllowed],
      ['first', { externalIPs: ['10.244.0.5'] }, /10.244.0.5 will not be served: the pod network/],
      ['first', { externalIPs: ['10.96.0.1'] }, /10.96.0.1 will not be served: a cluster IP/],
    ] as const;
    await admin.create(servicesIn('default'), service('owner', { clusterIP: '10.96.0.1' }));
    for (const [namespace, spec, expected] of cases) {
      const { code, headers } = await tryService(namespace, spec);
      t.equal(code, 201);
      if (expected) t.match(String(headers.warning), expected);
      else t.notMatch(String(headers.warning), /will not be served/);
    }
  },
);

t.test('ServiceIsolation rejects a malformed entry in the flotilla-external-ips ConfigMap', async (t) => {
  const patched = await admin.patch(`${configMaps}/flotilla-external-ips`, { data: { second: '192.0.2.1-9' } });
  t.match(outcome(patched), /^403 .*"192.0.2.1-9" is neither an IP address nor a CIDR/);
});

t.test('ServiceIsolation rejects malformed settings in the flotilla-addresses ConfigMap', async (t) => {
  const cases = [
    [{ loadBalancers: 'all', nodePorts: '192.0.2.0/24, 198.51.100.7/32' }, /^accepted$/],
    [{ loadBalancers: 'none' }, /^accepted$/],
    [{ loadBalancers: '' }, /^403 .*loadBalancers must be "cluster", "all", "none", or IPv4 CIDRs/],
    [{ nodePorts: 'none' }, /^403 .*nodePorts must be "cluster", "all", or IPv4 CIDRs/],
    [{ nodePorts: '192.0.2.0/24, 2001:db8::/64' }, /^403 .*nodePorts must be/],
    [{ loadbalancers: 'all' }, /^403 .*the key "loadbalancers" is neither/],
  ] as const;
  for (const [data, expected] of cases)
    t.match(
      outcome(await admin.create(`${configMaps}?dryRun=All`, { metadata: { name: 'flotilla-addresses' }, data })),
      expected,
    );
});

t.test(
  'ServiceIsolation admission rejects a Service if its address and port are already used by a Service in another namespace',
  async (t) => {
    const external = (address: string, port: number, protocol = 'TCP') => ({
      externalIPs: [address],
      ports: [{ port, protocol }],
    });
    const balancer = (port: number) => ({
      type: 'LoadBalancer',
      allocateLoadBalancerNodePorts: false,
      ports: [{ port }],
    });
    const nodePort = (port: number) => ({ type: 'NodePort', ports: [{ port: 80, nodePort: port }] });
    await admin.create(servicesIn('second'), service('older', external('192.0.2.50', 81)));
    await admin.create(servicesIn('second'), service('unserved', external('198.51.100.7', 80)));
    const held = [external('192.0.2.50', 80), external(nodeAddress, 30_001), balancer(30_002), nodePort(30_003)];
    for (const [i, spec] of held.entries())
      t.equal(outcome(await admin.create(servicesIn('first'), service(`s${i}`, spec))), 'accepted');

    const rejected = [
      external('192.0.2.50', 80),
      balancer(30_001),
      nodePort(30_001),
      external(nodeAddress, 30_002),
      external('192.0.2.211', 30_002),
      nodePort(30_002),
      { ...balancer(80), externalTrafficPolicy: 'Local', healthCheckNodePort: 30_002 },
      balancer(30_003),
      external(nodeAddress, 30_003),
    ];
    for (const spec of rejected)
      t.match(
        outcome(await tryService('second', spec)),
        /^403 .* is already a .* of Service first\/s\d/,
        JSON.stringify(spec),
      );
    const edited = await admin.patch(`${servicesIn('second')}/older`, { spec: { ports: [{ port: 80 }] } });
    t.match(
      outcome(edited),
      /^403 .*port 80\/TCP of 192.0.2.50 is already a port of an external IP of Service first\/s0/,
    );
    t.equal(classifyRejection({ details: edited.json.details } as never), 'port-taken', 'the cause suffices');

    const accepted = [
      ['second', external('192.0.2.50', 80, 'UDP')],
      ['second', external('192.0.2.51', 80)],
      ['second', balancer(30_002)],
      ['first', external('192.0.2.50', 80)],
      ['first', external('198.51.100.7', 80)],
    ] as const;
    for (const [namespace, spec] of accepted)
      t.equal(outcome(await tryService(namespace, spec)), 'accepted', JSON.stringify(spec));

    const ports = Array.from({ length: 7 }, (_, i) => ({ name: `p${i}`, port: 1 + i }));
    const drawn = await admin.create(servicesIn('second'), service('drawn', { type: 'NodePort', ports }));
    t.equal(outcome(drawn), 'accepted', 'the server draws the seven node ports that nobody uses');
  },
);
