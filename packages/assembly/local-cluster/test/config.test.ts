/**
 * Tests parsing and validating cluster configs, the configs in `cluster-configs/`, and the allocation of address
 * ranges.
 */
import { readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { OperatingError, systemRandomness } from '@flotilla/base';
import { stateDirectoryAt } from '@flotilla/cluster';
import t from 'tap';
import { loadClusterConfig, parseClusterConfig } from '../dist/config/load.js';
import { claimRanges } from '../dist/config/ranges.js';

const configs = fileURLToPath(new URL('../../../../cluster-configs/', import.meta.url));

function problemsOf(source: string): readonly string[] {
  try {
    parseClusterConfig(source, 'test.yaml');
  } catch (error) {
    if (error instanceof OperatingError && error.code === 'CONFIG_INVALID') return error.message.split('\n');
    throw error;
  }
  return [];
}

const small = `
store: { members: [{ name: b }] }
apiServers: [{ name: a }]
kubelets: [{ name: n }]
network: { podRange: 127.20.0.0/16, serviceRange: 127.21.0.0/16 }
ports: auto
`;

void t.test('every config in cluster-configs/ is valid, and its cluster name matches its file name', (t) => {
  const files = readdirSync(configs).filter((file) => file.endsWith('.yaml'));
  t.ok(files.includes('local.yaml') && files.includes('single.yaml'));
  for (const file of files) t.equal(`${loadClusterConfig(join(configs, file)).name}.yaml`, file);
  t.end();
});

void t.test('local.yaml has the documented replica counts, ports and timings', (t) => {
  const config = loadClusterConfig(join(configs, 'local.yaml'));
  t.match(config, {
    processes: 'separate',
    schedulers: 2,
    controllers: 2,
    electionTtlSeconds: 5,
    nodes: { monitorGraceSeconds: 10 },
  });
  t.same(
    config.store.members.map(({ clientPort, peerPort }) => [clientPort, peerPort]),
    [
      [2379, 2380],
      [22379, 22380],
      [32379, 32380],
    ],
  );
  t.equal(config.apiServers.length, 2);
  t.equal(config.kubelets.length, 3);
  t.end();
});

void t.test('parseClusterConfig fills in the documented defaults for omitted fields', (t) => {
  t.match(parseClusterConfig(small, 'some/dir/mine.yaml'), {
    name: 'mine',
    processes: 'separate',
    schedulers: 1,
    electionTtlSeconds: 5,
    store: { heartbeatIntervalMs: 200, electionTimeoutMs: 1000, members: [{ clientPort: 0 }] },
  });
  t.end();
});

void t.test(
  'parseClusterConfig reports all problems together, each with its file, line, field path and remedy',
  (t) => {
    const source = `name: Bad_Name
store:
  members:
    - { name: b, clientPort: 99999 }
    - { name: c, clientPort: x, port: 1 }
apiServers: []
kubelets: [{ name: n }]
network: { podRange: 10.0.0.0, serviceRange: 127.21.0.0/16 }
scheduler: 2
`;
    t.same(problemsOf(source), [
      'test.yaml:1: name must be a name of lower case letters, digits and dashes, not "Bad_Name"',
      'test.yaml:4: store.members[0].clientPort must be a whole number from 0 to 65535, not 99999',
      'test.yaml:5: store.members[1].clientPort must be a whole number from 0 to 65535, not "x"',
      'test.yaml:5: store.members[1].port is not known here; known are name, clientPort, peerPort',
      'test.yaml:6: apiServers must be a list of 1 to 16 entries, or their number',
      'test.yaml:8: network.podRange must be an IPv4 range such as 10.50.0.0/16, not "10.0.0.0"',
      'test.yaml:9: scheduler is not known here; known are name, processes, restart, ports, apiLoadBalancer, store, apiServers, apiServerFlags, admissionConfig, schedulerConfig, initialObjects, manifests, schedulers, controllers, dns, kubelets, metricsPorts, runtime, dualStack, allowUnenforcedNetworkPolicies, images, electionTtlSeconds, nodes, network',
    ]);
    t.end();
  },
);

void t.test(
  'the kubelets field of a config accepts a count or a list of nodes, whose labels and taints are validated',
  (t) => {
    const withNodes = (nodes: string): string => small.replace('[{ name: n }]', nodes);
    const nodesOf = (nodes: string) => parseClusterConfig(withNodes(nodes), 'test.yaml').kubelets;
    t.same(
      nodesOf('2').map(({ name }) => name),
      ['node-1', 'node-2'],
    );
    t.same(nodesOf("[{ taints: ['a.io/b=c:NoSchedule', { key: d, effect: NoExecute }] }]")[0]?.taints, [
      { key: 'a.io/b', value: 'c', effect: 'NoSchedule' },
      { key: 'd', value: '', effect: 'NoExecute' },
    ]);
    t.match(problemsOf(withNodes('[{ labels: { a b: c, d: true, kubernetes.io/os: x }, taints: [gpu] }]')), [
      /must be a key such as/,
      /labels\.d must be a string/,
      /is set by the kubelet/,
      /taints\[0\]\.effect must be one of NoSchedule/,
    ]);
    t.end();
  },
);

void t.test('parseClusterConfig names every unknown or malformed field in its error', (t) => {
  t.match(problemsOf(`${small}one: 1\ntwo: 2`), [/:7: one is not known/, /:8: two is not known/]);
  t.same(problemsOf(small.replace('{ name: n }', '{ port: 1.5 }')), [
    'test.yaml:4: kubelets[0].port must be a whole number from 0 to 65535, not 1.5',
  ]);
  t.match(problemsOf(`${small}dns: &itself [*itself]`), [/exceeded max depth/]);
  t.match(problemsOf(`${small}nodes: []`), [/nodes must be a mapping/]);
  t.end();
});

void t.test(
  'parseClusterConfig checks constraints that span several fields, such as duplicate ports and overlapping ranges',
  (t) => {
    const meaning = (replace: string, by: string): readonly string[] => problemsOf(small.replace(replace, by));
    t.match(
      meaning('ports: auto', 'ports: fixed')[0],
      /apiLoadBalancer\.port is missing: give a port, or write `ports: auto`/,
    );
    t.match(meaning('{ name: a }', '{ name: a, port: 7 }, { name: b2, port: 7 }'), [/7 is also the port of a/]);
    t.match(meaning('{ name: n }', '{ name: a }'), [/"a" is taken/]);
    t.match(meaning('[{ name: b }]', '[{ name: b }, { name: c }]'), [/odd number of members/]);
    t.match(meaning('127.21.0.0/16', '127.20.128.0/17'), [/overlaps podRange/]);
    t.match(meaning('127.21.0.0/16', '127.21.3.0/16'), [/write 127\.21\.0\.0\/16/]);
    t.match(meaning('127.21.0.0/16', '127.0.0.0/16'), [/127\.0\.0\.0\/24/]);
    t.match(meaning('127.20.0.0/16', '127.20.0.0/25'), [/too small/]);
    t.match(meaning('podRange', 'nodeRange'), [/must not be a range of loopback/]);
    t.match(meaning('podRange: 127', 'loadBalancerRange: 10'), [/must be a range of loopback/]);
    t.match(meaning('network: {', 'runtime: process\nnetwork: { nodeRange: 10.9.0.0/24, hostPorts: [1],'), [
      /nodeRange .* `runtime: process`/,
      /hostPorts .* `runtime: process`/,
    ]);
    t.match(meaning('store: {', 'store: { electionTimeoutMs: 300,'), [/at least 5 heartbeat intervals/]);
    t.end();
  },
);

void t.test('loading a cluster config reports a missing file, invalid YAML, or content that is not a mapping', (t) => {
  t.throws(() => loadClusterConfig('/nowhere/x.yaml'), { code: 'CONFIG_UNREADABLE', message: /\/nowhere\/x\.yaml/ });
  t.match(problemsOf('a: [1,\nb: }'), [/^test\.yaml:2: /]);
  t.match(problemsOf('just text')[0], /test\.yaml:1: the config must be a mapping/);
  t.end();
});

void t.test('examples/web.yaml contains a Deployment and a Service', (t) => {
  const source = readFileSync(fileURLToPath(new URL('../../../../examples/web.yaml', import.meta.url)), 'utf8');
  t.match(source, /kind: Deployment[^]*kind: Service/);
  t.end();
});

const hasLoopbackRanges = { skip: process.platform !== 'linux' && 'needs Linux' };
void t.test(
  'claimRanges replaces a recorded address range if another running cluster is using it',
  hasLoopbackRanges,
  async (t) => {
    const state = stateDirectoryAt(t.testdir());
    const config = parseClusterConfig(small.replace(/^network.*/m, 'runtime: process'), 'test.yaml');
    const first = await claimRanges(config, state, systemRandomness);
    const second = await claimRanges(config, state, systemRandomness);
    for (const { release } of [first, second]) release();
    t.not(second.ranges.loadBalancers, first.ranges.loadBalancers);
    t.same(first.notices, []);
    t.match(second.notices[0], `another running cluster's /16: it is now ${second.ranges.loadBalancers}`);
  },
);
