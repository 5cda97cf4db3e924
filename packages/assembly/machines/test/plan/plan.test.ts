/** Tests the processes and component options that are planned from a machine's record. */
import { type ComponentPlan, type MachineRecord, planComponents } from '@flotilla/cluster';
import t from 'tap';
import { sharedSettings } from '../../dist/config/agreement.js';
import { machineCatalog } from '../../dist/plan/catalog.js';
import { type MachineSpecOptions, machineSpec } from '../../dist/spec.js';
import { serverRecord, workerRecord } from '../support/bench.ts';

function planMachine(record: MachineRecord, options: Partial<MachineSpecOptions> = {}) {
  const spec = machineSpec(record, {
    stateDirectory: '/s',
    servers: ['192.0.2.2', '192.0.2.1'],
    ownNames: ['host', 'one'],
    datastore: undefined,
    ...options,
  });
  const top = planComponents(spec, machineCatalog);
  const inGroup = (group: string) =>
    JSON.parse(
      (top.find(({ kind }) => kind === group)?.options as { plans?: string } | undefined)?.plans ?? '[]',
    ) as ComponentPlan[];
  const all = [...top, ...inGroup('control-plane'), ...inGroup('agent')];
  const kindsIn = (group: string) => inGroup(group).flatMap(({ kind, addon }) => (addon ? [] : kind));
  return { spec, top, all, kindsIn, find: (wanted: string) => all.find(({ kind }) => kind === wanted) };
}

const [server, worker] = [planMachine(serverRecord), planMachine(workerRecord)];
const agentKinds = ['node-credential', 'server-list', 'dns', 'kubelet', 'proxy', 'node-report'];
const kubeconfig = '/s/kubeconfigs/node';
const tls = { authority: '/s/pki/store/ca.crt', certificate: '/s/pki/store/admin.crt', key: '/s/pki/store/admin.key' };
const nodePorts = ['10250/TCP', '10244/UDP', '4789/UDP', '10053/UDP', '10053/TCP'];
const serverPorts = [
  '6443/TCP',
  '2379/TCP',
  '2380/TCP',
  ...nodePorts,
  '10080/TCP',
  '10443/TCP',
  '10249/TCP',
  '9153/TCP',
  '10259/TCP',
  '10257/TCP',
];

t.test(
  'a server machine runs store, control plane and agent processes, plus an ingress process when needed, while a worker runs only the agent',
  async (t) => {
    const processes = ({ top }: typeof server) =>
      top
        .filter(({ placement }) => placement === 'process')
        .map(({ name, waitsFor, uses, logFile }) => [name, waitsFor, uses, logFile]);
    const agent = ['agent', ['kubeconfigs', 'loopback-balancer'], ['control-plane'], '/s/logs/agent.log'];
    t.strictSame(processes(server), [
      ['one', ['member-certificates'], [], '/s/logs/one.log'],
      ['ingress', ['kubeconfigs', 'loopback-balancer'], ['control-plane'], '/s/logs/ingress.log'],
      ['control-plane', ['kubeconfigs', 'store'], [], '/s/logs/control-plane.log'],
      agent,
    ]);
    t.strictSame(processes(worker), [agent]);
    t.strictSame(server.kindsIn('control-plane'), [
      'apiserver',
      'scheduler',
      'controllers',
      'admin',
      'member-upkeep',
      'leader-watch',
      'snapshots',
      'backup-schedule',
      'store-report',
      'image-sync',
      'join-objects',
      'node-objects',
      'manifests',
      'addon-watch',
    ]);
    t.strictSame([server.kindsIn('agent'), worker.kindsIn('agent')], [agentKinds, agentKinds]);
    t.equal(server.find('ingress')?.runsOnDemand, true);
    t.strictSame(server.spec.supervision, { processes: 'grouped', restart: true, retriesStart: true, logFiles: true });
    t.equal(machineCatalog.entries.find(({ kind }) => kind === 'node-credential')?.restartsOnRenewal, true);
  },
);

t.test('machine-specific components are planned with their files, addresses and startup dependencies', async (t) => {
  const [api, node] = [
    ['admin', 'apiserver'],
    ['kubeconfigs', 'api-load-balancer', 'node-credential'],
  ];
  const [own, stateDirectory, nodeName, serversFile] = ['192.0.2.1:6443', '/s', 'one', '/s/api-servers.json'];
  const annotations = {
    'flotilla.dev/shared-settings': JSON.stringify(sharedSettings(server.spec)),
    'flotilla.dev/config-problem': null,
  };
  const cases = [
    ['loopback-balancer', ['certificates'], { port: 6444, stateDirectory, own, probePeriodMs: 2_000 }],
    ['member-upkeep', ['admin'], { name: 'one', peerUrl: 'https://192.0.2.1:2380', stateDirectory, tls }],
    ['leader-watch', ['admin'], { nodeName, tls, ports: [6443, 10250], silenceMs: 1_200 }],
    ['snapshots', ['admin'], { directory: '/s/snapshots' }],
    ['backup-schedule', api, { nodeName, stateDirectory, isDatastore: false }],
    ['store-report', ['admin'], { tls }],
    ['image-sync', api, { directory: '/s/shared-images', kubeconfig: '/s/private-kubeconfig', serversFile }],
    [
      'join-objects',
      api,
      {
        clusterName: 'flotilla',
        ...serverRecord.settings,
        dnsAddress: '10.96.0.10',
        address: own,
        authorityFile: '/s/pki/ca.crt',
      },
    ],
    ['node-objects', api, { dnsAddress: '10.96.0.10' }],
    ['node-credential', [], { nodeName, kubeconfig, stateDirectory, server: 'https://127.0.0.1:6444', own }],
    ['server-list', node, { kubeconfig, serversFile, isBehindNat: false }],
    ['manifests', api, { nodeName, folder: '/etc/flotilla/manifests', isRequired: false }],
    ['node-report', node, { nodeName, kubeconfig, stateDirectory, annotations }],
    [
      'dns',
      node,
      {
        kubeconfig,
        as: 'system:kube-dns',
        address: '192.0.2.1',
        port: 10053,
        'secure-port': 9153,
        'bind-address': '192.0.2.1',
        'client-ca-file': '/s/pki/ca.crt',
      },
    ],
    [
      'ingress',
      ['kubeconfigs', 'loopback-balancer'],
      {
        kubeconfig: '/s/kubeconfigs/ingress',
        address: '192.0.2.1',
        'http-port': 10080,
        'https-port': 10443,
        'publish-service': 'kube-system/flotilla-ingress',
        'probe-nodes': true,
      },
    ],
  ] as const;
  for (const [kind, ...expected] of cases)
    t.strictSame([server.find(kind)?.waitsFor, server.find(kind)?.options], expected, kind);
  t.notOk('own' in (worker.find('node-credential')?.options ?? { own: '' }));
  t.strictSame(machineCatalog.entries.find(({ kind }) => kind === 'ingress')?.identities?.(server.spec), [
    { id: 'ingress', user: 'flotilla:ingress-controller' },
  ]);
});

t.test('the standard components are planned with the options that a cluster of machines needs', async (t) => {
  const policies = { 'policies-loaded-file': '/run/flotilla/policies-loaded' };
  const cases = {
    store: {
      'strict-reconfig-check': undefined,
      'check-learner-adds': false,
      'max-learners': 32,
      'follow-peer-urls': true,
      'spare-log-segments': 3,
      'peer-skip-client-san-verification': true,
      'initial-cluster-state': 'new',
      'client-cert-auth': true,
      'election-timeout': 1_000,
    },
    apiserver: {
      'bind-address': '0.0.0.0',
      'advertise-address': '192.0.2.1',
      'enforce-node-identities': true,
      'enable-admission-plugins': ['NodeIsolation', 'ServiceIsolation'],
      'encryption-provider-config': '/s/pki/encryption.json',
      'kubelet-certificate-authority': '/s/pki/kubelet-ca.crt',
      'shared-images-dir': '/s/shared-images',
      'server-keys-dir': '/s/pki',
      'cluster-state-dir': '/s',
      'etcd-prefer-first': true,
      'service-cluster-ip-range': '10.96.0.0/12',
      'client-ca-file': '/s/pki/ca.crt',
    },
    scheduler: {
      identity: 'scheduler-one',
      'secure-port': 10259,
      'leader-elect-server-state-dir': '/s',
      'leader-elect-lease-duration': '6s',
    },
    controllers: {
      identity: 'controllers-one',
      'secure-port': 10257,
      'node-load-balancers': true,
      'node-volumes': true,
      'reserved-node-ports': serverPorts,
      controllers: [
        '*',
        'rebalance-controller',
        'bootstrap-signer-controller',
        'token-cleaner-controller',
        'node-identity-controller',
        '-certificatesigningrequest-approving-controller',
      ],
      'cluster-signing-kubelet-serving-key-file': '/s/pki/kubelet-ca.key',
      'cluster-signing-key-file': '/s/pki/ca.key',
    },
    kubelet: {
      kubeconfig,
      runtime: 'sandbox',
      port: 10250,
      'cluster-dns': ['10.96.0.10'],
      'pod-cidr': 'auto',
      'cluster-cidr': ['10.244.0.0/16'],
      'private-ports': ['10053'],
      'csi-dir': '/var/lib/kubelet',
      'device-plugin-dir': '/var/lib/kubelet/device-plugins',
      'node-log-dir': '/var/log',
      'volume-directory': '/s/volumes',
      'stop-pods-on-exit': false,
      'image-servers': '/s/api-servers.json',
      'restart-lease-duration-seconds': 120,
      ...policies,
    },
    proxy: {
      kubeconfig,
      as: 'system:kube-proxy',
      'proxy-mode': 'nftables',
      'node-load-balancers': true,
      'probe-nodes': true,
      'further-addresses': true,
      'local-dns': '192.0.2.1',
      'external-ip-allow-list': true,
      'secure-port': 10249,
      'reserved-node-ports': serverPorts,
      ...policies,
    },
    multicluster: { hub: { port: 6445 } },
  };
  for (const [kind, options] of Object.entries(cases)) t.hasStrict(server.find(kind)?.options, options, kind);
  t.hasStrict(worker.find('proxy')?.options, { 'reserved-node-ports': [...nodePorts, '10249/TCP', '9153/TCP'] });
  const waits = ['scheduler', 'controllers', 'kubelet', 'proxy'].map((kind) => server.find(kind)?.waitsFor.slice(2));
  t.strictSame(waits, [['apiserver'], ['apiserver'], ['node-credential'], ['node-credential', 'dns']]);
  t.strictSame(server.spec.store.type === 'replicated' && server.spec.store.otherMembers, ['192.0.2.2']);
  t.strictSame(
    [server.spec.pki, server.spec.adminKubeconfig],
    [{ keepsAuthorities: true, extraAuthorities: ['kubelet-ca'], hasEncryptionKey: true }, { usesServiceName: true }],
  );
  t.equal(server.find('apiserver')?.name, 'apiserver');
});

t.test(
  "a machine's saved settings determine its container runtime, its certificate's SANs and its store member's --initial-cluster flag",
  async (t) => {
    const runtime = { type: 'containerd', endpoint: 'unix:///cri.sock' } as const;
    const { find, spec } = planMachine({ ...serverRecord, runtime, tlsSans: ['k8s.example'], initialCluster: 'a=b' });
    t.hasStrict(find('kubelet')?.options, { runtime: 'containerd', 'container-runtime-endpoint': 'unix:///cri.sock' });
    t.hasStrict(find('store')?.options, { 'initial-cluster': 'a=b', 'initial-cluster-state': 'existing' });
    t.strictSame(spec.apiServer.certSans, ['192.0.2.1', 'one', '127.0.0.1', '10.96.0.1', 'host', 'k8s.example']);
  },
);

t.test(
  "the virtual address is used in the admin kubeconfig, but a server's own components do not connect through it",
  async (t) => {
    const [virtualAddress, externalAddresses] = ['192.0.2.100', ['203.0.113.7']];
    const settings = { ...serverRecord.settings, virtualAddress };
    const { find, spec } = planMachine({ ...serverRecord, settings, externalAddresses });
    t.strictSame(spec.apiServer.certSans.slice(-2), ['203.0.113.7', virtualAddress]);
    const { kubeconfigs } = (find('kubeconfigs')?.options ?? {}) as { kubeconfigs: { file: string; server: string }[] };
    t.strictSame(
      kubeconfigs.filter(({ server }) => server.includes(virtualAddress)).map(({ file }) => file),
      ['/s/private-kubeconfig'],
    );
    for (const kind of ['admin', 'virtual-address'])
      t.hasStrict(find(kind)?.options, { server: 'https://192.0.2.1:6443' });
    t.hasStrict(find('proxy')?.options, { 'virtual-address': virtualAddress, 'external-addresses': externalAddresses });
    t.hasStrict(find('controllers')?.options, { 'virtual-address': virtualAddress });
    t.notOk(server.find('virtual-address') ?? planMachine({ ...workerRecord, settings }).find('virtual-address'));
  },
);

t.test(
  'the plan of a server that uses an external etcd has no store member and no components that maintain one',
  async (t) => {
    const { find } = planMachine(serverRecord, {
      datastore: { type: 'external', endpoints: ['http://etcd:2379'], tls: undefined },
    });
    t.strictSame(['store', 'member-upkeep', 'leader-watch', 'snapshots', 'store-report'].filter(find), []);
    t.hasStrict(find('backup-schedule')?.options, { isDatastore: true });
    t.hasStrict(find('apiserver')?.options, { 'etcd-servers': ['http://etcd:2379'] });
  },
);

t.test('the virtual-address component follows the proxy of its server, and stops before the processes', async (t) => {
  const settings = { ...serverRecord.settings, virtualAddress: '192.0.2.100' };
  const { waitsFor, uses, options } = planMachine({ ...serverRecord, settings }).find('virtual-address') ?? {};
  t.strictSame([waitsFor, uses], [['kubeconfigs'], ['control-plane', 'agent', 'ingress']]);
  t.strictSame(options, {
    address: '192.0.2.100',
    nodeName: 'one',
    preferredLink: 'eth0',
    kubeconfig: '/s/private-kubeconfig',
    server: 'https://192.0.2.1:6443',
    agentReadiness: 'https://192.0.2.1:10249/readyz',
  });
  t.equal(machineCatalog.entries.find(({ kind }) => kind === 'virtual-address')?.restartsOnRenewal, true);
});

t.test("a worker's spec has no server role and no administrator, and adds nothing that is unset", async (t) => {
  const { machines, externalAddresses, discoversReplicas } = worker.spec;
  t.strictSame(machines, [{ name: 'one', address: '192.0.2.1', worker: { kubeletPort: 10250, certSans: [] } }]);
  t.strictSame([externalAddresses, discoversReplicas], [[], true]);
});

t.test('a machine uses the CNI configuration on its disk only if its record allows that', async (t) => {
  const flagOf = (fields: Partial<MachineRecord>) =>
    (planMachine({ ...workerRecord, ...fields }).find('kubelet')?.options as Record<string, unknown> | undefined)?.[
      'own-pod-network'
    ];
  t.equal(flagOf({ ignoresCni: true }), true);
  t.equal(flagOf({}), undefined);
  t.equal(flagOf({ ignoresCni: true, runtime: { type: 'containerd', endpoint: 'unix:///c' } }), true);
});
