/** Tests the preflight checks for a machine's name, clock, CIDR ranges, state directory and ports. */
import { hostname } from 'node:os';
import { noon } from '@flotilla/base/test/support/clocks';
import { type FileTable, createDirectory } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { externalAddressProblems } from '../../dist/set-up/addresses.js';
import * as preflight from '../../dist/set-up/preflight.js';
import { chooseNodeName, initialClusterSettings } from '../../dist/set-up/request.js';
import { contextAt } from '../support/bench.ts';

t.test('the preflight check requires a node name to be a DNS name of at most 63 characters', async (t) => {
  for (const name of ['a', 'web-1', 'a.example.com', '0', 'a'.repeat(63)])
    t.strictSame(preflight.nameProblems(name), [], name);
  for (const name of ['', 'Web', '-a', 'a-', 'a..b', 'a_b', 'localhost', 'a'.repeat(64)])
    t.strictSame(preflight.nameProblems(name), [
      `"${name}" can't be a node's name: give --node-name a unique one of lower-case letters, digits and "-"`,
    ]);
  t.equal(chooseNodeName({}), hostname().toLowerCase());
});

t.test(
  "the preflight check requires the machine's clock to be set, and to be within 30 s of the cluster's",
  async (t) => {
    const [advice, newYear] = [
      'set it, for example with the package systemd-timesyncd and `timedatectl set-ntp true`',
      Date.parse('2026-01-01T00:00:00Z'),
    ];
    t.strictSame(preflight.clockProblems(newYear - 1), [
      `this machine's clock shows 2025-12-31T23:59:59.999Z: ${advice}`,
    ]);
    t.strictSame([preflight.clockProblems(newYear), preflight.clockProblems(noon, -30_000)], [[], []]);
    t.strictSame(preflight.clockProblems(noon, -30_600), [
      `this machine's clock differs from the cluster's by 31 s: ${advice}`,
    ]);
  },
);

t.test('the preflight check requires the pod and Service CIDRs to be large enough and not to overlap', async (t) => {
  const cases = [
    ['10.0.0.0/23', '10.1.0.0/27', []],
    [
      '10.0.0.0/24',
      '10.1.0.0/28',
      [
        '--pod-cidr 10.0.0.0/24 is not an IPv4 range of /23 or larger',
        '--service-cidr 10.1.0.0/28 is not an IPv4 range of /27 or larger',
      ],
    ],
    ['fd00::/8', '10.1.0.0/16', ['--pod-cidr fd00::/8 is not an IPv4 range of /23 or larger']],
    ['10.0.0.0/8', '10.1.0.0/16', ['--pod-cidr 10.0.0.0/8 overlaps --service-cidr 10.1.0.0/16']],
  ] as const;
  for (const [podCidr, serviceCidr, problems] of cases)
    t.strictSame(preflight.settingsProblems({ podCidr, serviceCidr }), problems);
});

t.test(
  "the preflight check rejects a state directory that holds another cluster's state, or unrelated files that `flotilla leave` would delete",
  async (t) => {
    const directoryWith = (files: FileTable) => contextAt(createDirectory(t, files));
    for (const file of ['pki/ca.crt', 'running.json']) {
      const { state } = directoryWith({ [file]: '' });
      t.strictSame(preflight.directoryProblems(state), [
        `${state.root} holds the state of another cluster: choose another --state-dir, or remove it`,
      ]);
    }
    t.strictSame(preflight.directoryProblems(directoryWith({ 'nodes/': '', 'photos/cat': '' }).state), []);
    const { state } = directoryWith({ 'nodes/a': '', store: '', 'kubeconfigs/a': '', 'logs/a': '', kubeconfig: '' });
    t.strictSame(
      preflight.directoryProblems(state),
      ['nodes', 'store', 'kubeconfigs', 'logs', 'kubeconfig'].map(
        (name) =>
          `${state.root}/${name} is not Flotilla's, and \`flotilla leave\` would delete it: choose another --state-dir`,
      ),
    );
  },
);

t.test('requiredMachinePorts lists the documented ports for servers and workers', async (t) => {
  const list = (ports: typeof preflight.memberPorts | ReturnType<typeof preflight.requiredMachinePorts>) =>
    ports.map(({ protocol, port, purpose }) => `${port}/${protocol} ${purpose}`);
  const common = [
    '6444/tcp the API load balancer',
    '10250/tcp the kubelet',
    '10244/udp the pod network (WireGuard)',
    '4789/udp the pod network (VXLAN)',
    '10053/udp cluster DNS',
    '10053/tcp cluster DNS',
  ];
  const metrics = ['10249/tcp metrics (proxy)', '9153/tcp metrics (dns)'];
  t.strictSame(list(preflight.requiredMachinePorts('worker')), [...common, ...metrics]);
  t.strictSame(list(preflight.requiredMachinePorts('server')), [
    '6443/tcp the API server',
    ...common,
    '10080/tcp the ingress controller',
    '10443/tcp the ingress controller',
    ...metrics,
    '10259/tcp metrics (scheduler)',
    '10257/tcp metrics (controllers)',
  ]);
  t.strictSame(list(preflight.memberPorts), ["2379/tcp the store's clients", "2380/tcp the store's peers"]);
});

t.test('the preflight check accepts up to 16 external addresses that clients can reach', async (t) => {
  const addresses = Array.from({ length: 17 }, (_, i) => `203.0.113.${i + 1}`);
  t.strictSame(externalAddressProblems(addresses.slice(1)), []);
  t.strictSame(externalAddressProblems(addresses), ['--external-address may be given at most 16 times']);
  t.match(externalAddressProblems(['203.0.113.1', '127.0.0.1', 'web']), ['127.0.0.1 is not', 'web is not']);
});

t.test(
  "a restored cluster keeps the backup's virtual address, unless --virtual-ip replaces or removes it",
  async (t) => {
    const backup = { settings: { virtualAddress: '192.0.2.100' } } as never;
    t.strictSame(
      [undefined, '192.0.2.101', 'none'].map(
        (virtualIp) => initialClusterSettings({ type: 'init', backup, virtualIp }).virtualAddress,
      ),
      ['192.0.2.100', '192.0.2.101', undefined],
    );
  },
);
