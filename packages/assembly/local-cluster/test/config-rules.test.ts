/**
 * Tests the validation rule of each field in a cluster config, and changing the number of nodes or store members in a
 * config.
 */
import { describeFailure } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { findUnreachableZone } from '../dist/config/dns-names.js';
import { parseClusterConfig } from '../dist/config/load.js';
import { withNodes, withSize } from '../dist/config/resize.js';

const parse = (text: string) => parseClusterConfig(text, '/etc/c.yaml');
const problems = async (text: string) =>
  (await describeFailure(() => parse(text))).replace('CONFIG_INVALID: ', '').replaceAll('/etc/c.yaml:1: ', '');
const needsSandbox = 'needs pods that have a network of their own: leave out `runtime: process`';
const [ok, aName, aKey, aValue] = [
  'no failure',
  'must be a name of lower case letters, digits and dashes, not',
  'must be a key such as example.com/disk, not',
  'must be a string such as ssd or "true", not',
];
const node = (fields: string) => `kubelets: [{ ${fields} }]`;
const range = (field: string, cidr: string, problem: string, more = '') =>
  [`{ network: { ${field}: ${cidr} }, ${more} }`, problem === ok ? ok : `network.${field} ${problem}`] as const;

const rules: readonly (readonly [string, string])[] = [
  ...['-a', 'a-', 'A', 'a.b', 'a'.repeat(43)].map((name) => [`name: "${name}"`, `name ${aName} "${name}"`] as const),
  [`name: ${'a'.repeat(42)}`, ok],
  ['name: a', ok],
  ['name: 1', `name ${aName} 1`],
  ['processes: []', 'processes must be one of separate, one, not Array'],
  ['restart: {}', 'restart must be one of always, never, not Object'],
  ['ports: x', 'ports must be one of fixed, auto, not "x"'],
  ['runtime: x', 'runtime must be one of auto, sandbox, process, not "x"'],
  ['dualStack: 1', 'dualStack must be true or false, not 1'],
  ...['-1', '5', '1.5', '"1"'].map(
    (value) => [`dns: ${value}`, `dns must be a whole number from 0 to 4, not ${value}`] as const,
  ),
  ['dns: 4', ok],
  ...['x--a', '--A', '--a b'].map(
    (flag) =>
      [
        `apiServerFlags: ["${flag}"]`,
        `apiServerFlags[0] must be a flag such as --audit-log-maxage=7, not "${flag}"`,
      ] as const,
  ),
  ['apiServerFlags: [--ab-c, --a=b c]', ok],
  ...Object.entries({
    admissionConfig: 'an AdmissionConfiguration',
    schedulerConfig: 'a KubeSchedulerConfiguration',
    initialObjects: 'a manifest',
    manifests: 'a folder',
  }).map(([field, what]) => [`${field}: ""`, `${field} must be the path of ${what}, not ""`] as const),
  ['images: { registries: "" }', 'images.registries must be the path of a registries.yaml, not ""'],
  ['metricsPorts: 1', 'metricsPorts must be a mapping from component names to ports, not 1'],
  [
    'metricsPorts: { x: 1 }',
    'metricsPorts.x is not known here; known are scheduler-1, controllers-1, node-1-proxy, dns-1, dns-2',
  ],
  [
    'metricsPorts: { dns-1: 1, scheduler-1: 1 }',
    "metricsPorts.dns-1 1 is also the port of scheduler-1's metrics: give each its own",
  ],
  [
    '{ apiLoadBalancer: { port: 1 }, apiServers: [{ port: 1 }] }',
    'apiServers[0].port 1 is also the port of the API load balancer: give each its own',
  ],
  [
    `{ store: { members: [{ clientPort: 1, peerPort: 2 }] }, kubelets: [{ port: 1 }, { port: 2 }] }`,
    "kubelets[0].port 1 is also the port of store-1's clients: give each its own\nkubelets[1].port 2 is also the port of store-1's peers: give each its own",
  ],
  [
    '{ store: { members: [{ name: a }, { name: a }, {}] }, apiServers: [{ name: a }], kubelets: [{ name: a }] }',
    ['store.members[1]', 'apiServers[0]', 'kubelets[0]']
      .map((path) => `${path}.name "a" is taken: names are unique in a cluster`)
      .join('\n'),
  ],
  [
    'store: { electionTimeoutMs: 999 }',
    'store.electionTimeoutMs must be at least 5 heartbeat intervals, 1000 ms: else a single late heartbeat deposes the leader',
  ],
  [
    'store: { members: 2 }',
    'store.members must be an odd number of members: an even number tolerates no more failures than one member fewer',
  ],
  ['{ dualStack: true, runtime: process }', `dualStack ${needsSandbox}`],
  ['{ network: { hostPorts: [1] }, runtime: process }', `network.hostPorts ${needsSandbox}`],
  ['{ network: { hosts: { a: host } }, runtime: process }', `network.hosts ${needsSandbox}`],
  ['{ network: { forwardZones: { a: 10.0.0.1 } }, runtime: process }', `network.forwardZones ${needsSandbox}`],
  [`network: { hosts: { '*.a.test': ingress, db: [10.0.0.1, 'fd00::1', host] } }`, ok],
  ...['A.test', 'a.test.', 'a.*.test', '*'].map(
    (name) =>
      [
        `network: { hosts: { '${name}': host } }`,
        `network.hosts.${name} must be a DNS name in lower case and without a final dot, as in { login.example.com: ingress }`,
      ] as const,
  ),
  ['network: { hosts: { a: web } }', 'network.hosts.a must be an IP address, `ingress` or `host`, not "web"'],
  ['network: { hosts: { a: [] } }', 'network.hosts.a must be an IP address, `ingress` or `host`, not Array'],
  [
    'network: { hosts: { a.cluster.local: host } }',
    "network.hosts.a.cluster.local is in cluster.local, which has only the cluster's own names",
  ],
  [`network: { forwardZones: { consul: ['127.0.0.1:8600', '[::1]:53', 'fd00::53', 10.0.0.53] } }`, ok],
  ...['ns.corp', '10.0.0.1:0', '10.0.0.1:65536', '10.0.0:53'].map(
    (server) =>
      [
        `network: { forwardZones: { a: '${server}' } }`,
        `network.forwardZones.a must be the address of a DNS server, such as 10.0.0.53 or 127.0.0.1:8600, not "${server}"`,
      ] as const,
  ),
  [node('labels: { a.b/c: "", x.kubernetes.io/os: a, kubernetes.io/osx: b }'), ok],
  [node('labels: []'), 'kubelets[0].labels must be a mapping such as { disk: ssd }, not Array'],
  [node('labels: { a: -b }'), `kubelets[0].labels.a ${aValue} "-b"`],
  [node('labels: { A/b: c }'), `kubelets[0].labels.A/b ${aKey} "A/b"`],
  [
    node('taints: [{ key: a }]'),
    'kubelets[0].taints[0].effect is missing: it must be one of NoSchedule, PreferNoSchedule, NoExecute',
  ],
  [
    node('taints: ["a:x"]'),
    'kubelets[0].taints[0].effect must be one of NoSchedule, PreferNoSchedule, NoExecute, not "x"',
  ],
  [node('taints: ["a:NoExecute", "a=b:NoExecute"]'), 'kubelets[0].taints must be unique by key and effect'],
  [node('taints: ["a:NoExecute", "a:NoSchedule"]'), ok],
  ...['x10.0.0.0/8', '10.0.0.0/8x'].map((cidr) =>
    range('podRange', cidr, `must be an IPv4 range such as 10.50.0.0/16, not "${cidr}"`),
  ),
  ...['10.0.0.0/7', '300.0.0.0/8'].map((cidr) => range('podRange', cidr, `"${cidr}" is not an address range`)),
  range('loadBalancerRange', 'x', 'must be an IPv4 range such as 127.12.0.0/16, not "x"'),
  range('podRange', '10.0.0.0/8', ok),
  range('podRange', '10.0.0.1/16', 'begins inside the range: write 10.0.0.0/16'),
  ...['0.0.0.0/8', '127.0.0.0/24', '169.254.0.0/16'].map((cidr) =>
    range('podRange', cidr, `must leave out ${cidr}, which is reserved`),
  ),
  range('podRange', '240.0.0.0/8', 'must leave out 224.0.0.0/3, which is reserved'),
  range('loadBalancerRange', '10.0.0.0/16', 'must be a range of loopback addresses, such as 127.12.0.0/16'),
  range('nodeRange', '127.1.0.0/16', 'must not be a range of loopback addresses'),
  range('podRange', '10.0.0.0/16', `is outside of 127.0.0.0/8, which ${needsSandbox}`, 'runtime: process'),
  range('podRange', '127.1.0.0/24', ok, 'runtime: process'),
  range('podRange', '10.0.0.0/24', 'is too small: it needs 512 addresses, 256 for each node', 'kubelets: 2'),
  range('nodeRange', '10.0.0.0/25', 'is too small: it needs 256 addresses'),
  range('serviceRange', '10.0.0.0/29', 'is too small: it needs 16 addresses'),
  range('serviceRange', '127.1.0.0/30', ok),
  range('loadBalancerRange', '127.1.0.0/31', 'is too small: it needs 4 addresses'),
  ['network: { podRange: 10.0.0.0/16, nodeRange: 10.0.1.0/24 }', 'network.nodeRange overlaps podRange 10.0.0.0/16'],
];

void t.test(
  'parseClusterConfig accepts valid field values, and rejects invalid ones with a message that states the rule',
  async (t) => {
    for (const [text, expected] of rules) t.equal(await problems(text), expected, text);
    for (const text of ['store: { members: 9 }', 'apiServers: 0', 'kubelets: 201'])
      t.match(await problems(text), /^[\w.]+ must be .*, or their number$/, text);
    t.match(await problems('nodes: 3'), /; the nodes themselves are `kubelets`$/);
    t.match(await problems('[]'), /^the config must/);
    t.match(await problems('name: *x'), /^unidentified alias "x"/);
    t.match(await problems('dns: x\nname: 1'), /^dns .*\n\/etc\/c\.yaml:2: name /);
  },
);

void t.test(
  "parseClusterConfig resolves paths relative to the config's directory, and accepts taints in kubectl syntax",
  async (t) => {
    t.hasStrict(
      parse(
        `{ admissionConfig: a, schedulerConfig: b, initialObjects: c, manifests: d, images: { registries: e }, ${node('taints: ["gpu=yes:NoSchedule", { key: b, effect: NoExecute }]')} }`,
      ),
      {
        name: 'c',
        admissionConfig: '/etc/a',
        schedulerConfig: '/etc/b',
        initialObjects: '/etc/c',
        manifests: '/etc/d',
        images: { registries: '/etc/e', fallback: false },
        kubelets: [
          {
            taints: [
              { key: 'gpu', value: 'yes', effect: 'NoSchedule' },
              { key: 'b', value: '', effect: 'NoExecute' },
            ],
          },
        ],
      },
    );
    t.equal(parseClusterConfig('', 'a.yaml.b.yml').name, 'a.yaml.b');
  },
);

void t.test(
  'resizing a cluster config keeps the first nodes and store members, and gives unused names to newly added ones',
  async (t) => {
    const config = parse('kubelets: [{ name: node-3, port: 1 }, { name: b }]');
    const added = (name: string) => ({ name, port: 0, labels: {}, taints: [] });
    t.strictSame(withSize(config, {}), config);
    t.strictSame(withSize(config, { nodes: 1 }).kubelets, config.kubelets.slice(0, 1));
    const { kubelets, store } = withSize({ ...config, ports: 'fixed' }, { nodes: 3, members: 3 });
    t.strictSame(
      [kubelets.slice(2), store.members.slice(2)],
      [[added('node-4')], [{ name: 'store-3', clientPort: 0, peerPort: 0 }]],
    );
    t.strictSame(
      withNodes(config, [added('b'), added('c')]).kubelets.map(({ name }) => name),
      ['node-3', 'b', 'c'],
    );
    t.match(
      await describeFailure(() => withSize(config, { members: 2 })),
      /^CONFIG_INVALID: store\.members must be an odd/,
    );
    const full = withNodes(parse('kubelets: 199'), [added('x')]);
    t.equal(
      await describeFailure(() => withNodes(full, [added('y')])),
      'CONFIG_INVALID: a local cluster has at most 200 nodes',
    );
  },
);

t.test('findUnreachableZone reports a forwarded DNS zone whose server address is inside the cluster', async (t) => {
  const problem = (server: string) =>
    findUnreachableZone({ zones: { consul: ['10.0.0.53', server] } }, ['10.96.0.0/16']);
  t.match(problem('10.96.0.7:8600'), 'inside the cluster for consul');
  t.equal(problem('127.0.0.1:8600'), undefined);
});
