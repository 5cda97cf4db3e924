/** Tests the options and dependencies that the planner gives to the standard components. */
import t from 'tap';
import { runningRecord } from '../../dist/assembly/running-record.js';
import { addonEntries, addons } from '../../dist/plan/addons.js';
import { loadComponent } from '../../dist/plan/catalog.js';
import { planComponents } from '../../dist/plan/planner.js';
import { apiUrl } from '../../dist/plan/planning.js';
import { standardComponents } from '../../dist/plan/standard-components.js';
import type { ClusterSpec } from '../../dist/spec.js';
import { stateDirectoryAt } from '../../dist/state/state-directory.js';

const catalog = { entries: [...Object.values(standardComponents), ...addonEntries({})] };
const store = { type: 'replicated', tls: true, heartbeatIntervalMs: 100, electionTimeoutMs: 900 } as const;
const server = {
  member: { name: 'm1', clientPort: 2379, peerPort: 2380 },
  apiServer: { name: 'api', port: 6443 },
  scheduler: { name: 's1' },
  controllers: { name: 'c1' },
};
const first = { name: 'one', address: '10.0.0.1', isAdmin: true, server };
const worker = { name: 'w', address: '10.0.0.2', worker: { kubeletPort: 10250, certSans: [] } };
const base: ClusterSpec = {
  name: 'shop',
  stateDirectory: '/s',
  machines: [first, worker],
  store,
  authentication: 'certificates',
  apiServer: { certSans: ['10.96.0.1'] },
  controllers: ['*'],
  runtime: { type: 'sandbox', keepPods: false },
  network: { serviceCidr: '10.96.0.0/16' },
  timings: { electionTtlSeconds: 5, monitorGraceSeconds: 10, podEvictionSeconds: 20, shutdownGraceSeconds: 10 },
  supervision: { processes: 'separate', restart: true, logFiles: true },
};
const plans = (change: Partial<ClusterSpec> = {}) => planComponents({ ...base, ...change }, catalog, { renewals: 1 });
/** Returns the planned options of a component after a JSON round trip, as a child process would receive them. */
const optionsFor = (name: string, change?: Partial<ClusterSpec>): unknown =>
  JSON.parse(JSON.stringify(plans(change).find((plan) => plan.name === name)?.options ?? null));
const client = (id: string, commonName: string, more: object = {}) => ({
  id,
  subject: { commonName },
  purpose: { type: 'client' },
  ...more,
});
const pair = (path: string) => ({ certificate: `/s/pki/${path}.crt`, key: `/s/pki/${path}.key` });

void t.test(
  'planComponents sets the dependencies and stop grace period of each standard component, and marks which components restart on certificate renewal',
  async (t) => {
    const apiClient = 'kubeconfigs,api-load-balancer | apiserver';
    const adminClient = 'admin,apiserver,api-load-balancer |  | 0';
    t.strictSame(
      plans().map(
        (plan) =>
          `${plan.kind} ${plan.name} ${plan.generation} ${plan.serves ?? plan.addon?.name ?? plan.placement}: ${plan.waitsFor.join()} | ${plan.uses.join()} | ${plan.stopGraceMs}`,
      ),
      [
        'member-certificates member-certificates 0 in-process:  |  | 10000',
        'certificates certificates 0 in-process:  |  | 10000',
        'kubeconfigs kubeconfigs 0 in-process: certificates,tokens,apiserver |  | 0',
        'store m1 0 10.0.0.1:2379: member-certificates |  | 400',
        'apiserver api 1 10.0.0.1:6443: certificates,tokens,memory-store | store,api-load-balancer | 400',
        `scheduler s1 1 process: ${apiClient} | 1900`,
        `controllers c1 1 process: ${apiClient} | 1900`,
        `kubelet w 0 10.0.0.2:10250: ${apiClient} | 11900`,
        `proxy w-proxy 0 process: ${apiClient} | 1900`,
        'certificate-renewal certificate-renewal 1 in-process: member-certificates,kubeconfigs |  | 0',
        'log-rotation log-rotation 0 in-process:  |  | 0',
        'admin admin 0 in-process: kubeconfigs | apiserver | 0',
        `addon-watch addon-watch 0 in-process: ${adminClient}`,
        ...['capacity', 'compose', 'multicluster', 'multicluster-agent'].map(
          (name) => `${name} ${name} 1 ${name}: ${adminClient}`,
        ),
      ],
    );
    t.strictSame(
      plans({
        machines: [
          { ...first, isAdmin: false },
          { ...worker, absence: 'stopped' },
        ],
      }).map(({ name }) => name),
      ['m1', 'api', 's1', 'c1', 'log-rotation'],
    );
    t.strictSame(
      plans().flatMap(({ argv }) => argv),
      [],
    );
    t.throws(() => loadComponent(catalog, 'x'), { message: 'there is no component "x"' });
    t.strictSame(
      catalog.entries.flatMap(({ kind, isDaemon }) => (isDaemon ? kind : [])),
      ['store', 'apiserver', 'scheduler', 'controllers', 'dns', 'kubelet', 'proxy', 'nodes', 'ingress'],
    );
    t.strictSame(
      addons
        .filter(({ summary }) => summary)
        .map(({ name, isOffByDefault, definition = '' }) =>
          `${name} ${isOffByDefault ? 'off' : 'on'} ${definition}`.trim(),
        ),
      [
        'capacity off verticalpodautoscalers.autoscaling.k8s.io',
        'compose off',
        'dashboard on',
        'ingress on',
        'metrics on',
        'multicluster off subscriptions.apps.clusternet.io',
        'multicluster-agent off',
        'registry off',
        'storage on',
      ],
    );
  },
);

const plainMember = {
  name: 'm1',
  'data-dir': '/s/store/m1',
  'founded-marker': '/s/founded/m1',
  'listen-client-urls': ['http://10.0.0.1:2379'],
  'advertise-client-urls': ['http://10.0.0.1:2379'],
  'listen-peer-urls': ['http://10.0.0.1:2380'],
  'initial-advertise-peer-urls': ['http://10.0.0.1:2380'],
  'initial-cluster': 'm1=http://10.0.0.1:2380',
  'initial-cluster-state': 'new',
  'initial-cluster-token': 'flotilla-shop',
  'heartbeat-interval': 100,
  'election-timeout': 900,
  'value-cache-bytes': 4_194_304,
  'quota-backend-bytes': 8_589_934_592,
  'snapshot-count': 1000,
};
const elected = { 'leader-elect-lease-duration': '5s', 'leader-elect-sole-replica': true };
const addonOptions = { identity: 'one', leaseTtlSeconds: 5, replicas: { 'leader-elect-sole-replica': true } };
const hosts = ['localhost', '127.0.0.1', '10.0.0.1'];
const tokens = { authentication: 'tokens', store: { type: 'memory' } } as const;
const plain = { store: { ...store, tls: false } };
const whole: readonly (readonly [name: string, change: Partial<ClusterSpec>, options: unknown])[] = [
  ['m1', plain, plainMember],
  ['member-certificates', plain, null],
  ['certificate-renewal', tokens, null],
  ['s1', {}, { kubeconfig: '/s/kubeconfigs/scheduler', identity: 's1', ...elected }],
  [
    'c1',
    {},
    {
      kubeconfig: '/s/kubeconfigs/controllers',
      identity: 'c1',
      controllers: ['*'],
      ...elected,
      'node-monitor-grace-seconds': 10,
      'pod-eviction-seconds': 20,
      'reserved-node-ports': ['6443/TCP', '2379/TCP', '2380/TCP', '10250/TCP'],
      'root-ca-file': '/s/pki/ca.crt',
      'service-account-private-key-file': '/s/pki/sa.key',
      'cluster-signing-cert-file': '/s/pki/ca.crt',
      'cluster-signing-key-file': '/s/pki/ca.key',
    },
  ],
  [
    'api',
    {},
    {
      'etcd-servers': ['https://10.0.0.1:2379'],
      'etcd-cafile': '/s/pki/store/ca.crt',
      'etcd-certfile': '/s/pki/store/apiserver.crt',
      'etcd-keyfile': '/s/pki/store/apiserver.key',
      'etcd-prefer-first': false,
      'bind-address': '10.0.0.1',
      'secure-port': 6443,
      'tls-cert-file': '/s/pki/apiserver.crt',
      'tls-private-key-file': '/s/pki/apiserver.key',
      'client-ca-file': '/s/pki/ca.crt',
      'enable-bootstrap-token-auth': true,
      'enforce-node-revocations': true,
      'requestheader-client-ca-file': '/s/pki/front-proxy-ca.crt',
      'requestheader-allowed-names': ['front-proxy-client'],
      'requestheader-username-headers': ['X-Remote-User'],
      'requestheader-uid-headers': ['X-Remote-Uid'],
      'requestheader-group-headers': ['X-Remote-Group'],
      'requestheader-extra-headers-prefix': ['X-Remote-Extra-'],
      'proxy-client-cert-file': '/s/pki/front-proxy-client.crt',
      'proxy-client-key-file': '/s/pki/front-proxy-client.key',
      'kubelet-client-certificate': '/s/pki/apiserver-kubelet-client.crt',
      'kubelet-client-key': '/s/pki/apiserver-kubelet-client.key',
      'kubelet-certificate-authority': '/s/pki/ca.crt',
      'service-cluster-ip-range': '10.96.0.0/16',
      'default-not-ready-toleration-seconds': 20,
      'default-unreachable-toleration-seconds': 20,
      'service-account-issuer': ['https://kubernetes.default.svc.cluster.local'],
      'service-account-signing-key-file': '/s/pki/sa.key',
      'service-account-key-file': ['/s/pki/sa.pub'],
      'audit-log-maxsize': 100,
      'audit-log-maxbackup': 5,
    },
  ],
  [
    'w',
    {},
    {
      'hostname-override': 'w',
      'root-dir': '/s/nodes/w',
      'cluster-id': 'flotilla-shop',
      'stop-pods-on-exit': true,
      'end-pods-when-killed': false,
      'shutdown-grace-period': '10s',
      'shutdown-grace-period-critical-pods': '3s',
      'eviction-hard': ['memory.available<100Mi', 'nodefs.available<100Mi'],
      'eviction-pressure-transition-period': '300s',
      'node-lease-duration-seconds': 10,
      address: '10.0.0.2',
      port: 10250,
      'node-ip': '10.0.0.2',
      'policies-loaded-file': '/s/nodes/w/policies-loaded',
      'image-fallback': false,
      'client-ca-file': '/s/pki/ca.crt',
      'rotate-certificates': true,
      'rotate-server-certificates': true,
    },
  ],
  [
    'w-proxy',
    {},
    {
      'hostname-override': 'w',
      'nodeport-addresses': ['10.0.0.2'],
      'cluster-cidr': [],
      'proxy-mode': 'auto',
      'cluster-only': false,
      'policies-loaded-file': '/s/nodes/w/policies-loaded',
    },
  ],
  [
    'nodes',
    { machines: [{ ...first, simulatedNodes: 3 }, worker] },
    { kubeconfig: '/s/kubeconfigs/nodes', simulate: 3, adopt: true, 'name-prefix': 'node-' },
  ],
  ['log-rotation', {}, { directory: '/s/logs', maxBytes: 10_485_760 }],
  [
    'admin',
    { store: { ...store, tls: false, otherMembers: ['10.0.0.9'], prefersFirst: true } },
    {
      kubeconfig: '/s/private-kubeconfig',
      store: { endpoints: ['10.0.0.1:2379', '10.0.0.9:2379'], prefersFirst: true },
    },
  ],
  [
    'admin',
    {
      store: {
        type: 'external',
        endpoints: ['https://etcd'],
        tls: { authority: '/ca', certificate: undefined, key: undefined },
      },
    },
    {
      kubeconfig: '/s/private-kubeconfig',
      store: { endpoints: ['https://etcd'], tls: { authority: '/ca' }, prefersFirst: false },
    },
  ],
  ['memory-store', tokens, { authority: '/s/pki/ca.crt', ...pair('shared') }],
  ['compose', {}, { kubeconfig: '/s/kubeconfigs/compose', userName: 'flotilla:compose', ...addonOptions }],
  ['multicluster-agent', {}, { kubeconfig: '/s/private-kubeconfig', userName: 'flotilla-admin', ...addonOptions }],
  [
    'multicluster',
    {},
    {
      kubeconfig: '/s/kubeconfigs/multicluster',
      userName: 'flotilla:multicluster',
      ...addonOptions,
      hub: {
        kubeconfig: '/s/kubeconfigs/multicluster-hub',
        userName: 'flotilla:multicluster-hub',
        port: 0,
        serving: pair('multicluster-hub-serving'),
        frontProxyAuthority: '/s/pki/front-proxy-ca.crt',
      },
    },
  ],
  [
    'member-certificates',
    {},
    {
      authorities: [
        {
          directory: '/s/pki/store',
          clusterName: 'shop store',
          keepsAuthorities: false,
          specs: [
            client('member-server', 'flotilla-store', { purpose: { type: 'server', hosts } }),
            client('member-peer', 'flotilla-member', { purpose: { type: 'peer', hosts } }),
          ],
        },
      ],
    },
  ],
  [
    'certificates',
    {},
    {
      serviceAccountKeys: { privateKey: '/s/pki/sa.key', publicKey: '/s/pki/sa.pub' },
      authorities: [
        {
          directory: '/s/pki/store',
          clusterName: 'shop store',
          keepsAuthorities: false,
          specs: [client('apiserver', 'kube-apiserver-etcd-client'), client('admin', 'root', { isPermanent: false })],
        },
        {
          directory: '/s/pki',
          clusterName: 'shop',
          keepsAuthorities: false,
          authorities: [],
          specs: [
            client('apiserver', 'kube-apiserver', {
              purpose: {
                type: 'server',
                hosts: [
                  'localhost',
                  '10.96.0.1',
                  'kubernetes',
                  'kubernetes.default',
                  'kubernetes.default.svc',
                  'kubernetes.default.svc.cluster.local',
                ],
              },
            }),
            client('apiserver-kubelet-client', '', {
              subject: { commonName: 'kube-apiserver-kubelet-client', organization: 'system:kubelet-api-admins' },
            }),
            client('front-proxy-client', 'front-proxy-client', { issuer: 'front-proxy-ca' }),
            client('multicluster-hub-serving', 'clusternet-hub', {
              purpose: { type: 'server', hosts: ['clusternet-hub.clusternet-system.svc'] },
            }),
            ...[
              client('scheduler', 'system:kube-scheduler'),
              client('controllers', 'system:kube-controller-manager'),
              client('admin', '', { subject: { commonName: 'flotilla-admin', organization: 'system:masters' } }),
              ...['capacity', 'compose', 'multicluster', 'multicluster-hub'].map((id) => client(id, `flotilla:${id}`)),
            ].map((spec) => ({ ...spec, isPermanent: false })),
          ],
        },
      ],
    },
  ],
];
void t.test(
  "planComponents derives each component's file paths, addresses and timings from the cluster spec",
  async (t) => {
    for (const [name, change, options] of whole) t.strictSame(optionsFor(name, change), options, name);
  },
);

const second = {
  name: 'two',
  address: '10.0.0.3',
  server: { member: { ...server.member, name: 'm2' }, scheduler: { name: 's2' }, controllers: { name: 'c2' } },
};
const dualStack = {
  machines: [
    first,
    {
      ...worker,
      worker: { ...worker.worker, podCidr: '10.1.0.0/24', ipv6: { nodeAddress: 'fd::2', podCidr: 'fd:1::/64' } },
    },
  ],
};
const metrics = (port: number, address: string) => ({
  'secure-port': port,
  'bind-address': address,
  'client-ca-file': '/s/pki/ca.crt',
});
const servedMetrics = {
  ...metrics(9, '10.0.0.1'),
  'tls-cert-file': '/s/pki/apiserver.crt',
  'tls-private-key-file': '/s/pki/apiserver.key',
};
const one = { supervision: { ...base.supervision, processes: 'one' } } as const;
const names = { contextName: 'x', clusterName: 'y', user: 'z' };
const variations: readonly (readonly [title: string, name: string, change: Partial<ClusterSpec>, options: object])[] = [
  [
    'a planned store member requires certificates from its clients and peers',
    'm1',
    {},
    {
      'cert-file': '/s/pki/store/member-server.crt',
      'client-cert-auth': true,
      'peer-key-file': '/s/pki/store/member-peer.key',
      'peer-client-cert-auth': true,
      'peer-cert-allowed-cn': ['flotilla-member'],
    },
  ],
  [
    'a planned store member keeps the peer URLs and the cluster name of its first start',
    'm1',
    {
      firstName: 'old',
      machines: [first, second],
      store: {
        ...store,
        firstPeerPorts: new Map([
          ['m1', 1],
          ['m2', 2],
        ]),
      },
    },
    {
      'initial-cluster-token': 'flotilla-old',
      'initial-advertise-peer-urls': ['https://10.0.0.1:1'],
      'initial-cluster': 'm1=https://10.0.0.1:1,m2=https://10.0.0.3:2',
      'peer-url-overrides': 'm1=https://10.0.0.1:2380,m2=https://10.0.0.3:2380',
    },
  ],
  [
    'a store member is planned to join an existing store if the spec sets joins',
    'm1',
    { store: { ...store, joins: 'a=b' } },
    { 'initial-cluster': 'a=b', 'initial-cluster-state': 'existing' },
  ],
  [
    'a planned scheduler gets its config file, gRPC engine, metrics port and replica settings from the spec',
    's1',
    { schedulerConfig: '/c', grpcEngine: 'builtin', metricsPorts: { s1: 9 }, machines: [first, second] },
    { config: '/c', 'grpc-engine': 'builtin', ...servedMetrics, 'leader-elect-sole-replica': false },
  ],
  [
    'a planned controller manager gets its CIDRs, metrics port and replica settings from the spec',
    'c1',
    {
      grpcEngine: 'builtin',
      metricsPorts: { c1: 9 },
      machines: [first, second],
      apiLoadBalancer: { port: 7 },
      network: { ...base.network, podCidr: 'pods', loadBalancerCidr: 'lb' },
    },
    {
      'grpc-engine': 'builtin',
      ...servedMetrics,
      'leader-elect-sole-replica': false,
      'cluster-cidr': ['pods'],
      'load-balancer-range': 'lb',
      'reserved-node-ports': ['7/TCP'],
    },
  ],
  [
    'with discoversReplicas, a planned scheduler looks up its replicas in the state directory',
    's1',
    { discoversReplicas: true },
    { 'leader-elect-server-state-dir': '/s' },
  ],
  [
    'with token authentication, the API server is planned with a token file and the shared certificate',
    'api',
    tokens,
    { 'token-auth-file': '/s/pki/tokens.csv', 'tls-cert-file': '/s/pki/shared.crt' },
  ],
  [
    'with token authentication, a single certificate is planned for all components',
    'tokens',
    tokens,
    {
      authority: {
        specs: [
          {
            id: 'shared',
            subject: { commonName: 'flotilla' },
            purpose: { type: 'peer', hosts: ['localhost', '10.96.0.1'] },
          },
        ],
      },
    },
  ],
  [
    'a planned dual-stack kubelet gets an IPv4 and an IPv6 node IP and pod CIDR',
    'w',
    dualStack,
    { 'node-ip': '10.0.0.2,fd::2', 'pod-cidr': '10.1.0.0/24,fd:1::/64' },
  ],
  [
    'with the process runtime, the proxy is planned in userspace mode',
    'w-proxy',
    {
      ...dualStack,
      runtime: { type: 'process', keepPods: false },
      metricsPorts: { 'w-proxy': 8 },
      network: { ...base.network, podCidr: 'p', workerPodCidrs: ['q'] },
    },
    {
      'nodeport-addresses': ['10.0.0.2', 'fd::2'],
      'cluster-cidr': ['p', 'q'],
      'proxy-mode': 'userspace',
      'cluster-only': true,
      ...metrics(8, '10.0.0.2'),
    },
  ],
  [
    'in a single-process cluster, the kubelet is planned to end its pods when it is killed',
    'w',
    { ...one, images: { fallback: true, registries: '/r' } },
    { 'end-pods-when-killed': true, 'node-lease-thread': false, 'image-fallback': true, registries: '/r' },
  ],
  [
    'with keepPods, the kubelet is planned to leave its pods running when it exits or is killed',
    'w',
    { ...one, runtime: { type: 'sandbox', keepPods: true } },
    { 'end-pods-when-killed': false, 'stop-pods-on-exit': false },
  ],
  [
    "the spec's pki settings make the certificates job keep existing CAs and generate an encryption key",
    'certificates',
    { pki: { keepsAuthorities: true, extraAuthorities: ['x'], hasEncryptionKey: true } },
    {
      encryption: '/s/pki/encryption.json',
      authorities: [{ keepsAuthorities: true }, { keepsAuthorities: true, authorities: ['x'] }],
    },
  ],
  [
    "adminKubeconfig.isPermanent makes only the administrator's certificates permanent",
    'certificates',
    { adminKubeconfig: { isPermanent: true } },
    {
      authorities: [
        { specs: [{}, { isPermanent: true }] },
        { specs: [{}, {}, {}, {}, { isPermanent: false }, {}, { id: 'admin', isPermanent: true }] },
      ],
    },
  ],
  [
    "the components' planned kubeconfigs verify the API server by the name kubernetes.default.svc",
    'certificate-renewal',
    {},
    {
      authorities: [{}, {}, { directory: '/s/pki' }],
      kubeconfigs: [
        {
          user: 'scheduler',
          server: 'https://10.0.0.1:6443',
          tlsServerName: 'kubernetes.default.svc',
          authority: '/s/pki/ca.crt',
          credential: pair('scheduler'),
        },
        {},
        { user: 'flotilla-admin', tlsServerName: undefined },
      ],
    },
  ],
  [
    "adminKubeconfig.names renames the entries of the administrator's kubeconfig",
    'kubeconfigs',
    { adminKubeconfig: { names, usesServiceName: true }, apiLoadBalancer: { port: 7, nodeAddress: 'n:1' } },
    {
      kubeconfigs: [
        { user: 'scheduler', server: 'https://127.0.0.1:7' },
        {},
        { ...names, tlsServerName: 'kubernetes.default.svc' },
      ],
    },
  ],
];
for (const [title, name, change, options] of variations)
  void t.test(title, async (t) => void t.hasStrict(optionsFor(name, change), options));

void t.test(
  "the API server's extra flags, the API URL for nodes and the content of running.json are derived from the cluster spec",
  async (t) => {
    t.strictSame(
      plans({ apiServer: { certSans: [], flags: ['--log={name}.log'] } }).flatMap(({ argv }) => argv),
      ['--log=api.log'],
    );
    const input = {
      spec: { ...base, apiLoadBalancer: { port: 7, nodeAddress: 'n:1' } },
      state: stateDirectoryAt('/s'),
      outputs: {},
    };
    t.equal(apiUrl(input, { onNode: true }), 'https://n:1');
    const { identity, ...record } = runningRecord(input, 'c.yaml');
    t.match(identity, `${process.pid}:`);
    t.strictSame(record, {
      cluster: 'shop',
      configFile: 'c.yaml',
      schedulerConfig: undefined,
      pid: process.pid,
      server: 'https://127.0.0.1:7',
      kubeconfig: '/s/private-kubeconfig',
      registries: undefined,
      storeEndpoints: ['https://10.0.0.1:2379'],
      storeCredential: { authority: '/s/pki/store/ca.crt', ...pair('store/admin') },
      apiServers: [{ name: 'api', endpoint: '10.0.0.1:6443' }],
      ready: false,
      pods: '',
      processes: [],
    });
  },
);

void t.test(
  "adminKubeconfig.server changes the administrator's kubeconfig, but no component's connection",
  async (t) => {
    const [change, own] = [{ adminKubeconfig: { server: 'https://public' } }, { server: 'https://10.0.0.1:6443' }];
    t.hasStrict(optionsFor('kubeconfigs', change), { kubeconfigs: [own, own, change.adminKubeconfig] });
    t.hasStrict(optionsFor('admin', change), own);
  },
);
