/** Tests `chooseNetwork`, which decides from the kubelet's flags how pods are connected. */
import t, { type Test } from 'tap';
import { createDirectory, describeFailure, override } from '@flotilla/base/test/support/bench';
import { chooseNetwork } from '@flotilla/network';

type Flags = Parameters<typeof chooseNetwork>[0];

const defaults: Flags = {
  runtime: 'sandbox',
  'node-ip': '192.0.2.11,2001:db8::11',
  'pod-cidr': '10.244.1.0/24,fd00:244:1::/64',
  'cluster-cidr': ['10.244.0.0/16', 'fd00:244::/32'],
  'pod-routes': 'auto',
  'private-ports': ['10250', '53'],
  'cni-conf-dir': '/nonexistent',
  'own-pod-network': false,
  'cni-bin-dir': ['/opt/cni/bin'],
  'sandbox-namespaces': undefined,
  'stop-pods-on-exit': false,
  'end-pods-when-killed': false,
};
const choose = (flags: Partial<Flags>, allocated?: string) => chooseNetwork({ ...defaults, ...flags }, allocated);
const asUser = (t: Test, uid: number): void => override(t, process, 'getuid', () => uid);

const allocated = '10.244.7.0/24';
const untouched = { usesMachine: false, cni: undefined, routes: undefined };
const routes = {
  mode: 'direct',
  linkMaker: 'sandbox',
  nodeAddress: '192.0.2.11',
  ownRanges: ['10.244.1.0/24', 'fd00:244:1::/64'],
  clusterRanges: defaults['cluster-cidr'],
  isManaged: false,
  privatePorts: [10_250, 53],
  endWithKubelet: false,
};
const managed = { ...routes, mode: 'vxlan', ownRanges: [allocated], isManaged: true };

t.test("chooseNetwork changes the machine's network only for root with a non-loopback IPv4 node address", async (t) => {
  asUser(t, 0);
  t.strictSame(choose({}), { usesMachine: true, cni: undefined, routes });
  const others = [{ 'node-ip': '127.0.0.2' }, { 'node-ip': '2001:db8::11' }, { 'sandbox-namespaces': 7 }];
  for (const flags of others) t.strictSame(choose(flags, allocated), untouched, JSON.stringify(flags));
  asUser(t, 1000);
  t.strictSame(choose({}, allocated), untouched);
});

t.test(
  'chooseNetwork decides which component creates pod interfaces and routes, based on the runtime, the CNI configuration and the pod CIDR',
  async (t) => {
    asUser(t, 0);
    const configDirectory = createDirectory(t, { 'bridge.conf': '' });
    const [plugins, containerd] = [{ 'cni-conf-dir': configDirectory }, { runtime: 'containerd' }];
    const cni = { configDirectory, pluginDirectories: ['/opt/cni/bin'] };
    const cases: readonly (readonly [string, Partial<Flags>, string | undefined, object])[] = [
      ['a machine with the sandbox', {}, allocated, { usesMachine: true, routes: managed }],
      ['a machine with containerd', containerd, allocated, { routes: { ...managed, linkMaker: 'ptp' } }],
      ['containerd with its own network', containerd, undefined, {}],
      ['containerd with plugins', { ...containerd, ...plugins }, allocated, {}],
      [
        'containerd with unwanted plugins',
        { ...containerd, ...plugins, 'own-pod-network': true },
        allocated,
        { routes: { ...managed, linkMaker: 'ptp' } },
      ],
      [
        'the sandbox with unwanted plugins',
        { ...plugins, 'own-pod-network': true },
        allocated,
        { usesMachine: true, routes: managed },
      ],
      ['the process runtime', { runtime: 'process' }, undefined, {}],
      ['the sandbox with plugins', plugins, allocated, { usesMachine: true, cni }],
      [
        'plugins with our routes',
        { ...plugins, 'pod-routes': 'vxlan' },
        undefined,
        { usesMachine: true, cni, routes: { ...routes, mode: 'vxlan', linkMaker: 'plugins' } },
      ],
      [
        'direct routes on a machine',
        { 'pod-routes': 'direct' },
        allocated,
        { usesMachine: true, routes: { ...managed, mode: 'direct' } },
      ],
      ['no routes', { 'pod-routes': 'none' }, allocated, { usesMachine: true }],
    ];
    for (const [title, flags, range, expected] of cases)
      t.strictSame(choose(flags, range), { ...untouched, ...expected }, title);
  },
);

t.test(
  'chooseNetwork enables the removal of pod routes on kubelet exit if pods stop with the kubelet, unless the runtime is containerd',
  async (t) => {
    asUser(t, 0);
    const ends = (flags: Partial<Flags>) => choose(flags, allocated).routes?.endWithKubelet;
    t.equal(ends({ 'stop-pods-on-exit': true }), true);
    t.equal(ends({ 'end-pods-when-killed': true }), true);
    t.equal(ends({ 'stop-pods-on-exit': true, runtime: 'containerd' }), false);
  },
);

t.test(
  'chooseNetwork rejects an invalid pod routing configuration with an error that names the offending flag',
  async (t) => {
    asUser(t, 0);
    const needs =
      "--pod-routes=vxlan needs root, the sandbox or containerd runtime, and the machine's IPv4 address as --node-ip";
    const subnet =
      '--pod-cidr must be a subnet of --cluster-cidr (10.244.0.0/16,fd00:244::/32) that no other node uses';
    const cases: readonly (readonly [Partial<Flags>, string])[] = [
      [{ 'pod-routes': 'vxlan', runtime: 'process' }, needs],
      [{ 'pod-routes': 'vxlan', 'node-ip': '127.0.0.1' }, needs],
      [{ 'cluster-cidr': ['10.244.0.0/16', '10.245.0.0'] }, '--cluster-cidr: "10.245.0.0" is not a CIDR'],
      [{ 'pod-cidr': undefined }, subnet],
      [{ 'pod-cidr': '10.244.1.0' }, subnet],
      [{ 'pod-cidr': '10.244.1.0/24,fd00:999::/64' }, subnet],
    ];
    for (const [flags, message] of cases)
      t.equal(await describeFailure(() => choose(flags)), `INVALID_OPTIONS: ${message}`);
  },
);
