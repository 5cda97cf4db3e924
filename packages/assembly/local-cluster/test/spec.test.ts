/**
 * Tests the addresses that `localSpec` derives from a config, and the components that are specific to a local cluster.
 */
import { planComponents } from '@flotilla/cluster';
import t from 'tap';
import { parseClusterConfig } from '../dist/config/load.js';
import { localCatalog } from '../dist/plan/catalog.js';
import { type LocalSpecOptions, localSpec } from '../dist/plan/local-spec.js';

const sandboxed = `
dualStack: true
apiLoadBalancer: { port: 3 }
kubelets: [{ name: a, port: 6, labels: { disk: ssd } }, { name: gone, taints: ['k:NoSchedule'] }, { name: late }]
metricsPorts: { dns-2: 9 }
network: { hostPorts: [5, 5], ingressPorts: { https: 443 }, hosts: { a.test: [ingress, host, '::2'] }, forwardZones: { corp: 10.0.0.53 } }`;
const names = {
  hosts: {
    '*.localhost': ['10.243.0.9'],
    'host.flotilla.internal': ['10.243.0.10'],
    'host.docker.internal': ['10.243.0.10'],
    'a.test': ['10.243.0.9', '10.243.0.10', '::2'],
  },
  zones: { corp: ['10.0.0.53'] },
};
const nodeChanges = { added: [], stopped: ['gone'], removed: ['gone'] };
const specFor = (text: string, more: Partial<LocalSpecOptions>) =>
  localSpec(parseClusterConfig(text, 'c.yaml'), { stateDirectory: '/s', runtime: { type: 'sandbox' }, ...more });
const specs = {
  sandbox: specFor(sandboxed, { nodeChanges, initialNodes: 2, contextName: 'ctx' }),
  process: specFor(
    '{ restart: never, admissionConfig: /a, store: { members: 3 }, controllers: 2, images: { fallback: true } }',
    { runtime: { type: 'process', advice: 'x' } },
  ),
  bare: specFor('{ kubelets: 0, dns: 0, schedulers: 0 }', {}),
};
const namespaces = {
  pid: 7,
  hasNftables: true,
  registryProxy: '/p',
  enterGateway: ['gateway'],
  enterNode: (name: string) => [name],
};
const plans = (spec: keyof typeof specs) =>
  planComponents(specs[spec], localCatalog, { outputs: spec === 'process' ? {} : { namespaces } });
const find = (spec: keyof typeof specs, name: string) => plans(spec).find((plan) => plan.name === name);

void t.test(
  'with the sandbox runtime, localSpec gives nodes and Services their own private address ranges',
  async (t) => {
    const { apiServer, apiLoadBalancer, network, localhost, adminKubeconfig, supervision, controllers, timings } =
      specs.sandbox;
    t.strictSame(
      { apiServer, apiLoadBalancer, network, localhost, adminKubeconfig, supervision, controllers, timings },
      {
        apiServer: {
          certSans: ['127.0.0.1', '10.243.0.1', '127.11.0.1', '10.96.0.1'],
          flags: [],
          options: {
            'egress-selector-config-file': '/s/egress.json',
            'advertise-address': '10.243.0.1',
            'advertise-port': 6443,
          },
        },
        apiLoadBalancer: { port: 3, nodeAddress: '10.243.0.1:6443' },
        network: {
          serviceCidr: '10.96.0.0/16',
          ipv6ServiceCidr: 'fd00:10:96::/112',
          workerPodCidrs: ['10.244.0.0/16', 'fd00:10:244::/56'],
          loadBalancerCidr: '127.12.0.0/16',
        },
        localhost: {
          ingressAddress: '127.12.255.254',
          ingressPorts: { http: 18_012, https: 443 },
          hostAccess: { address: '10.243.0.10', ports: [5] },
          podIngressAddress: '10.243.0.9',
          names,
        },
        adminKubeconfig: {
          isPermanent: true,
          names: { contextName: 'ctx', clusterName: 'krucible-ctx', user: 'flotilla-admin@ctx' },
        },
        supervision: { processes: 'separate', restart: true, logFiles: true },
        controllers: ['*'],
        timings: {
          monitorGraceSeconds: 10,
          podEvictionSeconds: 0,
          shutdownGraceSeconds: 0,
          electionTtlSeconds: 5,
          volumeTrashSeconds: undefined,
        },
      },
    );
    t.strictSame(
      [specs.bare.sandbox, specs.bare.network.workerPodCidrs],
      [{ gateway: { address: '10.243.0.1', prefixLength: 24 } }, ['10.244.0.0/16']],
    );
  },
);

void t.test('with the process runtime, localSpec puts all address ranges in the loopback range', async (t) => {
  t.strictSame(specs.process.network, {
    serviceCidr: '127.11.0.0/16',
    workerPodCidrs: ['127.10.0.0/16'],
    loadBalancerCidr: '127.12.0.0/16',
  });
  t.hasStrict(specs.process, {
    apiServer: {
      options: {
        'admission-control-config-file': '/a',
        'advertise-address': '127.0.0.1',
        'advertise-port': specs.process.apiLoadBalancer.port,
      },
    },
    supervision: { restart: false },
    adminKubeconfig: { names: undefined },
    images: { fallback: true },
    localhost: { ingressPorts: { https: 19_012 } },
  });
  t.strictSame(
    specs.process.machines.map(({ name }) => name),
    ['localhost', 'server-1.localhost', 'server-2.localhost', 'server-3.localhost', 'node-1'],
  );
});

void t.test('the plan of a local cluster contains only the components that its config and runtime need', async (t) => {
  const names = (spec: keyof typeof specs) =>
    plans(spec)
      .map(({ name, addon }) => (addon && addon.name !== name ? `${name}(${addon.name})` : name))
      .join(' ');
  const [first, upkeep] = [
    'member-certificates certificates kubeconfigs',
    'certificate-renewal log-rotation admin default-objects node-settings',
  ];
  const addons =
    'ingress addon-watch capacity compose host-ingress(ingress) multicluster multicluster-agent image-registry(registry) storage-class(storage)';
  t.equal(
    names('sandbox'),
    `${first} namespaces api-load-balancer store-1 apiserver-1 scheduler-1 controllers-1 dns-1 dns-2 a late a-proxy late-proxy ${upkeep} late-networks csr-approver service-routes host-proxy ${addons}`,
  );
  t.equal(
    names('process'),
    `${first} api-load-balancer store-1 store-2 store-3 apiserver-1 scheduler-1 controllers-1 controllers-2 node-1 node-1-proxy ${upkeep} csr-approver host-proxy ${addons}`,
  );
  t.equal(
    names('bare'),
    `${first} namespaces api-load-balancer store-1 apiserver-1 controllers-1 ${upkeep} csr-approver service-routes ${addons}`,
  );
  t.strictSame(
    plans('sandbox')
      .filter(({ waitsFor }) => waitsFor.includes('namespaces'))
      .map(({ name }) => name),
    ['kubeconfigs', 'api-load-balancer', 'apiserver-1', 'late-networks', 'ingress'],
  );
  t.strictSame(
    ['a', 'late', 'a-proxy']
      .map((name) => find('sandbox', name))
      .map((plan) => `${plan?.waitsFor.slice(2).join()} | ${plan?.uses.join()} | ${plan?.enter?.join()}`),
    [
      'late-networks,node-settings | apiserver,host-proxy,ingress | a',
      'late-networks | apiserver,host-proxy,ingress | late',
      'late-networks | apiserver | a',
    ],
  );
});

const node = (name: string, i: number) => ({
  name,
  address: `10.243.0.1${i + 1}`,
  podCidr: `10.244.${i}.0/24`,
  ipv6: { nodeAddress: `fd00:10:243::${'bcd'[i]}`, podCidr: i === 0 ? 'fd00:10:244::/64' : `fd00:10:244:${i}::/64` },
});
const all = ['a', 'gone', 'late'].map(node);
const dns = { address: '10.96.0.10', servers: ['10.243.0.2', '10.243.0.3'] };

void t.test('the host-side components of a local cluster are planned with the addresses of all nodes', async (t) => {
  for (const [spec, name, options] of [
    [
      'sandbox',
      'namespaces',
      {
        network: {
          serviceRange: '10.96.0.0/16',
          nodes: all.slice(0, 2),
          ipv6: { gateway: 'fd00:10:243::1/64', serviceCidr: 'fd00:10:96::/112' },
          dns,
        },
        podCidrs: ['10.244.0.0/16', 'fd00:10:244::/56'],
        gateway: { address: '10.243.0.1', prefixLength: 24 },
        hostAccess: { address: '10.243.0.10', ports: [5] },
        podIngressAddress: '10.243.0.9',
        names,
        loadBalancerCidr: '127.12.0.0/16',
        stateDirectory: '/s',
        keepPods: false,
      },
    ],
    ['sandbox', 'late-networks', { nodes: all.slice(2) }],
    ['sandbox', 'api-load-balancer', { listen: { host: '127.0.0.1', port: 3 }, apiServers: ['apiserver-1'] }],
    [
      'sandbox',
      'dns-1',
      {
        kubeconfig: '/s/kubeconfigs/dns',
        address: '10.243.0.2',
        'resolv-conf': '/s/resolv.conf',
        'hosts-file': '/dev/null',
      },
    ],
    [
      'sandbox',
      'node-settings',
      {
        nodesDirectory: '/s/nodes',
        nodes: all.map(({ name, podCidr, ipv6 }) => ({
          name,
          podCidrs: [podCidr, ipv6.podCidr],
          settings: name === 'a' ? { labels: { disk: 'ssd' }, taints: [] } : undefined,
        })),
      },
    ],
    [
      'process',
      'node-settings',
      { nodesDirectory: '/s/nodes', nodes: [{ name: 'node-1', podCidrs: ['127.10.0.0/24'], settings: undefined }] },
    ],
    [
      'sandbox',
      'csr-approver',
      { nodes: all.map(({ name, address, ipv6 }) => ({ name, addresses: [address, ipv6.nodeAddress] })) },
    ],
    ['process', 'csr-approver', { nodes: [{ name: 'node-1', addresses: ['127.0.0.1'] }] }],
    ['sandbox', 'host-proxy', { nodes: ['a', 'gone', 'late'], kubeconfig: '/s/kubeconfigs/host-proxy' }],
    ['process', 'host-proxy', { nodes: [], kubeconfig: '/s/kubeconfigs/host-proxy' }],
    [
      'sandbox',
      'host-ingress',
      { ingressAddress: '127.12.255.254', podIngressAddress: '10.243.0.9', ingressPorts: { http: 18_012, https: 443 } },
    ],
    [
      'sandbox',
      'ingress',
      {
        kubeconfig: '/s/kubeconfigs/ingress',
        address: '127.12.255.254',
        'localhost-http-port': 18_012,
        'localhost-https-port': 443,
        'pod-network': ['gateway'],
        'pod-network-address': '10.243.0.9',
      },
    ],
    ['sandbox', 'default-objects', { dns }],
    ['process', 'default-objects', { dns: undefined }],
    ['process', 'image-registry', { portFile: '/s/registry-port' }],
  ] as const)
    t.strictSame(find(spec, name)?.options, options, `${name} with ${spec}`);
});

void t.test(
  'the standard components are planned with the credentials and network settings of the local cluster',
  async (t) => {
    t.hasStrict(find('sandbox', 'dns-2'), {
      enter: ['gateway'],
      serves: '10.243.0.3:53',
      options: { 'secure-port': 9, 'bind-address': '10.243.0.3' },
    });
    for (const [spec, name, options] of [
      [
        'sandbox',
        'a',
        {
          kubeconfig: '/s/kubeconfigs/kubelet-a',
          runtime: 'sandbox',
          'sandbox-namespaces': 7,
          'cluster-state-dir': '/s',
          'resolv-conf': '/s/resolv.conf',
          'cluster-dns': ['10.96.0.10'],
          'allow-localhost-registries': true,
          'registry-proxy': '/p',
          'local-volume-directory': '/s/volumes',
          'project-paths-file': '/s/project-paths.json',
          'tls-cert-file': '/s/pki/kubelet-a-serving.crt',
        },
      ],
      ['process', 'node-1', { 'runtime-advice': 'x', runtime: undefined }],
      ['process', 'node-1-proxy', { kubeconfig: '/s/kubeconfigs/proxy' }],
      ['process', 'controllers-1', { 'local-volume-directory': '/s/volumes' }],
      ['sandbox', 'compose', { host: { address: '127.0.0.1', gateway: '10.243.0.1', hasNftables: true } }],
      ['process', 'compose', { host: { gateway: undefined, hasNftables: false } }],
    ] as const)
      t.hasStrict(find(spec, name)?.options, options, name);
    const { authorities, kubeconfigs } = (find('sandbox', 'certificate-renewal')?.options ?? {}) as {
      authorities: { specs: { id: string; subject: object }[] }[];
      kubeconfigs: { user: string; server: string }[];
    };
    const issued = authorities[2]?.specs ?? [];
    t.strictSame(
      kubeconfigs.filter(({ server }) => server === 'https://10.243.0.1:6443').map(({ user }) => user),
      ['dns', 'kubelet-a', 'kubelet-late', 'proxy'],
    );
    t.strictSame(
      ['dns', 'proxy', 'host-proxy', 'ingress'].map((id) => issued.find((one) => one.id === id)?.subject),
      [
        { commonName: 'system:kube-dns' },
        { commonName: 'system:kube-proxy' },
        { commonName: 'flotilla:host-proxy' },
        { commonName: 'flotilla:ingress-controller' },
      ],
    );
    t.strictSame(
      issued.find(({ id }) => id === 'kubelet-a-serving'),
      {
        id: 'kubelet-a-serving',
        subject: { commonName: 'system:node:a', organization: 'system:nodes' },
        purpose: { type: 'server', hosts: ['a', 'localhost', '127.0.0.1', '10.243.0.11'] },
      },
    );
  },
);

void t.test("a node with a network of its own has Kubernetes' ports, unless the user has chosen another", async (t) => {
  const portsWith = (type: 'sandbox' | 'process') =>
    specFor('kubelets: [{ name: a, port: 6 }, { name: b, port: 7 }]', {
      runtime: { type },
      nodesWithChosenPort: ['a'],
    }).machines.flatMap(({ worker }) => worker?.kubeletPort ?? []);
  t.strictSame(portsWith('sandbox'), [6, 10_250]);
  t.strictSame(portsWith('process'), [6, 7]);
  t.match(find('sandbox', 'a-proxy')?.options, { 'status-ports': true });
});
