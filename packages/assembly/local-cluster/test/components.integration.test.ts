/** Tests the local cluster's components that only use the Kubernetes API, and the lookup of current leaders. */
import { onOwnMachine } from '@flotilla/linux/test/support/own-machine';
import { readFileSync, writeFileSync } from 'node:fs';
import {
  type ElectionStatus,
  certificateSigningRequests,
  clusterRoleBindings,
  configMaps,
  endpointSlices,
  nodes,
  serviceCidrs,
  services,
} from '@flotilla/api';
import { createMemoryServer } from '@flotilla/api-client';
import { createPod, createReadyNode, listPodNames, mergePatch } from '@flotilla/api-client/test/support/objects';
import { createManualClock } from '@flotilla/base';
import { makeSigningRequest } from '@flotilla/base/certificate-signing-request';
import { componentContext } from '@flotilla/cluster/test/support/bench';
import { createDirectory, describeFailure, override } from '@flotilla/base/test/support/bench';
import t from 'tap';
import { chooseMachineAddress } from '../dist/sandbox/machine-address.js';
import { csrApprover } from '../dist/components/csr-approver.js';
import { defaultObjects } from '../dist/components/default-objects.js';
import { serviceRoutes } from '../dist/components/host-access.js';
import { imageRegistry } from '../dist/components/image-registry.js';
import { type NodeSettingsOptions, nodeSettings } from '../dist/components/node-settings.js';
import { type LeaderRole, findLeader } from '../dist/leaders.js';

function setUp() {
  const [server, clock, problems] = [createMemoryServer(), createManualClock(), [] as unknown[]];
  const api = server.client();
  return {
    server,
    api,
    clock,
    problems,
    context: componentContext(api, { clock, onProblem: (problem) => void (problem && problems.push(problem)) }),
  };
}

void t.test(
  "the CSR approver approves only a node's request for a serving certificate with that node's own name and addresses",
  async (t) => {
    const { api, clock, context, server } = setUp();
    const requests = api.resource(certificateSigningRequests);
    const [own, serving] = ['system:node:a', 'kubernetes.io/kubelet-serving'];
    const approvals: unknown[] = [];
    const approver = await csrApprover.start(
      {
        nodes: [
          { name: 'b', addresses: ['10.0.0.2'] },
          { name: 'a', addresses: ['10.0.0.1', 'fd00:0::1'] },
        ],
      },
      context,
    );
    server.intercept = ({ ref, body }) =>
      void (ref.subresource === 'approval' && approvals.push([ref.name, (body as { status: object }).status]));
    for (const [name, user, commonName, hosts, signerName] of [
      ['address', own, own, ['a', '10.0.0.1', '10.0.0.2'], serving],
      ['host', own, own, ['a', 'b'], serving],
      ['subject', own, 'system:node:b', ['a'], serving],
      ['stranger', 'system:node:x', 'system:node:x', [], serving],
      ['signer', own, own, ['a'], 'example.com/other'],
      ['good', own, own, ['a', '10.0.0.1', 'fd00::1'], serving],
    ] as const) {
      const { request } = await makeSigningRequest({ commonName, organization: 'system:nodes' }, hosts);
      await requests.create({
        apiVersion: 'certificates.k8s.io/v1',
        kind: 'CertificateSigningRequest',
        metadata: { name },
        spec: { request: Buffer.from(request).toString('base64'), signerName, username: user, usages: ['server auth'] },
      });
    }
    await clock.advance(1_000);
    await approver.close?.();
    t.strictSame(approvals, [
      [
        'good',
        {
          conditions: [
            {
              type: 'Approved',
              status: 'True',
              reason: 'KnownNode',
              message: 'The requested addresses belong to the node.',
            },
          ],
        },
      ],
    ]);
    t.has(await api.resource(clusterRoleBindings).get({ name: 'flotilla:node-addresses' }), {
      subjects: [{ name: 'system:nodes' }],
    });
    t.has(await api.resource(clusterRoleBindings).get({ name: 'flotilla:node-certificate-rotation' }), {
      roleRef: { name: 'system:certificates.k8s.io:certificatesigningrequests:selfnodeclient' },
      subjects: [{ kind: 'Group', name: 'system:nodes' }],
    });
    t.equal(clock.pending, 0);
  },
);

void t.test('the kube-dns Service points to the DNS servers, and is updated when its cluster IP changes', async (t) => {
  const { api, context, problems } = setUp();
  const at = { namespace: 'kube-system', name: 'kube-dns' };
  for (const address of ['10.96.0.10', '10.97.0.10'])
    await (await defaultObjects.start({ dns: { address, servers: ['10.243.0.2'] } }, context)).close?.();
  const ports = [
    { name: 'dns', port: 53, protocol: 'UDP' },
    { name: 'dns-tcp', port: 53, protocol: 'TCP' },
  ];
  t.hasStrict(await api.resource(services).get(at), {
    metadata: {
      labels: { 'k8s-app': 'kube-dns', 'kubernetes.io/cluster-service': 'true', 'kubernetes.io/name': 'CoreDNS' },
    },
    spec: { clusterIP: '10.97.0.10', ports },
  });
  t.hasStrict(await api.resource(endpointSlices).get(at), {
    metadata: { labels: { 'kubernetes.io/service-name': 'kube-dns' } },
    ports,
    endpoints: [{ addresses: ['10.243.0.2'], conditions: { ready: true } }],
  });
  t.strictSame([problems, await defaultObjects.start({ dns: undefined }, context)], [[], {}]);
});

void t.test(
  'nodeSettings reconciles Nodes with the config, and preserves labels and taints that others have set',
  async (t) => {
    const { api, context, problems, server } = setUp();
    const nodesDirectory = createDirectory(t, { 'a/': '', 'former/': '' });
    const taint = (key: string, effect = 'NoSchedule') => ({ key, effect }) as never;
    const apply = async (settings: NodeSettingsOptions['nodes'][number]['settings'], cidr = '10.1.0.0/24') => {
      await (
        await nodeSettings.start(
          {
            nodes: [
              { name: 'a', podCidrs: [cidr], settings },
              { name: 'plain', podCidrs: [], settings: undefined },
            ],
            nodesDirectory,
          },
          context,
        )
      ).close?.();
      const { metadata, spec } = await api.resource(nodes).get({ name: 'a' });
      return [
        metadata.labels,
        spec.taints?.map(({ key, effect }) => `${key}:${effect}`).join(),
        `${spec.podCIDR} ${spec.podCIDRs?.join()}`,
      ];
    };
    for (const name of ['former', 'simulated'])
      await Promise.all([createReadyNode(api, name), createPod(api, `on-${name}`, { nodeName: name })]);
    const first = { labels: { x: '1', y: '1' }, taints: [taint('x'), taint('y')] };
    t.strictSame(await apply(first), [first.labels, 'x:NoSchedule,y:NoSchedule', '10.1.0.0/24 10.1.0.0/24']);
    t.strictSame(
      [(await api.resource(nodes).list({})).items.map(({ metadata }) => metadata.name).sort(), await listPodNames(api)],
      [['a', 'simulated'], ['on-simulated']],
    );
    await api.resource(nodes).patch(
      { name: 'a' },
      mergePatch({
        metadata: { labels: { y: null, own: '1' } },
        spec: { taints: [taint('x'), taint('x', 'NoExecute'), taint('own')] },
      }),
    );
    t.strictSame(await apply(first, '10.2.0.0/24'), [
      { x: '1', own: '1' },
      'x:NoSchedule,x:NoExecute,own:NoSchedule',
      '10.2.0.0/24 10.2.0.0/24',
    ]);
    server.intercept = async ({ verb }) => {
      if (verb !== 'patch') return;
      server.intercept = () => undefined;
      await api
        .resource(nodes)
        .patch({ name: 'a' }, mergePatch({ spec: { taints: [taint('x'), taint('x', 'NoExecute'), taint('racer')] } }));
    };
    t.strictSame((await apply({ labels: { z: '1' }, taints: [taint('z')] }, '10.2.0.0/24')).slice(0, 2), [
      { own: '1', z: '1' },
      'x:NoExecute,racer:NoSchedule,z:NoSchedule',
    ]);
    t.strictSame((await apply(undefined, '10.2.0.0/24')).slice(0, 2), [{ own: '1' }, 'x:NoExecute,racer:NoSchedule']);
    server.intercept = ({ verb }) => (verb === 'patch' ? Promise.reject(new Error('denied')) : undefined);
    await apply(first, '10.2.0.0/24');
    t.strictSame(problems, ["a Node can't be made to match the config: denied"]);
  },
);

void t.test('serviceRoutes adds routes on the nodes for a newly created ServiceCIDR', async (t) => {
  const { api, clock, context } = setUp();
  const routed: unknown[] = [];
  const clusterNetwork = {
    routeServiceCidrs: (cidrs: readonly string[]) => Promise.resolve(void routed.push(cidrs)),
  } as never;
  const routes = await serviceRoutes.start({}, { ...context, shared: { ...context.shared, clusterNetwork } });
  await api.resource(serviceCidrs).create({
    apiVersion: 'networking.k8s.io/v1',
    kind: 'ServiceCIDR',
    metadata: { name: 'a' },
    spec: { cidrs: ['10.5.0.0/16'] },
  });
  await clock.advance(100);
  await routes.close?.();
  t.strictSame(routed, [['10.5.0.0/16']]);
});

void t.test(
  'the image registry persists its port, reports when the port is in use, and deletes its ConfigMap when it is disabled',
  onOwnMachine(),
  async (t) => {
    const { api, context, problems } = setUp();
    const directory = createDirectory(t);
    for (const name of ['HOME', 'XDG_CACHE_HOME', 'XDG_DATA_HOME']) override(t, process.env, name, directory);
    const portFile = `${directory}/port`;
    const hosting = async () =>
      (await api.resource(configMaps).list({ namespace: 'kube-public' })).items.map(({ data }) =>
        Object.values(data ?? {}).join(),
      );
    const [first, second] = [
      await imageRegistry.start({ portFile }, context),
      await imageRegistry.start({ portFile }, context),
    ];
    t.strictSame(
      [readFileSync(portFile, 'utf8'), await hosting(), (await fetch('http://127.0.0.1:5002/v2/')).status],
      ['5001\n', ['host: "localhost:5002"\n'], 200],
    );
    t.strictSame(problems, [
      `the registry is at localhost:5002, because its port 5001 is in use: free that, or change it in ${portFile}, and restart`,
    ]);
    const settings = await api.resource(configMaps).create({
      apiVersion: 'v1',
      kind: 'ConfigMap',
      metadata: { namespace: 'kube-system', name: 'flotilla-addons' },
      data: { registry: 'enabled' },
    });
    await first.close?.();
    t.equal((await hosting()).length, 1);
    await api.resource(configMaps).delete(settings.metadata);
    await second.close?.();
    t.strictSame(await hosting(), []);
    for (const text of ['0', '65536', '1.5']) {
      writeFileSync(portFile, text);
      t.equal(
        await describeFailure(imageRegistry.start({ portFile }, context)),
        `STATE_BROKEN: ${portFile} must hold a port number: correct it, or remove it`,
      );
    }
  },
);

const processes = Object.entries({ s1: 'scheduler', c1: 'controllers', m1: 'store', m2: 'store', m3: 'store' }).map(
  ([name, component]) => ({ name, component }),
);

void t.test('findLeader returns the store member that is the leader in the highest Raft term', async (t) => {
  const timeouts: number[] = [];
  const find = (...endpoints: string[]) => {
    const status = (endpoint: string, { timeoutMs }: { timeoutMs: number }) =>
      timeouts.push(timeoutMs) && endpoint === 'down'
        ? Promise.reject(new Error('down'))
        : Promise.resolve({
            header: { memberId: 1n },
            leader: endpoint.startsWith('leads') ? 1n : 2n,
            raftTerm: Number(endpoint.at(-1)),
          });
    return findLeader('store', {
      admin: { endpoints, etcd: { maintenance: { status } } },
      processes,
      unresponsive: 'm2',
    } as never);
  };
  t.strictSame(
    [await find('leads 1', 'follows 2', 'leads 2'), await find('leads 1', 'down', 'follows 2')],
    [{ name: 'm3', term: 2 }, undefined],
  );
  t.strictSame(timeouts.slice(0, 3), [3_000, 50, 3_000]);
});

void t.test(
  "findLeader searches other elections for a component's leader only if the component's default election has never had a leader",
  async (t) => {
    const election = (name: string, holder: string, state = 'leading', changes: object[] = []) =>
      ({ name, holder, state, changes, term: name.length }) as unknown as ElectionStatus;
    const find = (role: LeaderRole, ...all: ElectionStatus[]) =>
      findLeader(role, { processes, elections: { read: () => Promise.resolve(all) } } as never);
    const other = election('x', 's1');
    t.strictSame(await find('scheduler', other, election('kube-scheduler', 's1')), { name: 's1', term: 14 });
    t.strictSame(await find('scheduler', other, election('kube-scheduler', '', 'vacant')), { name: 's1', term: 1 });
    t.equal(await find('scheduler', other, election('kube-scheduler', '', 'vacant', [{}])), undefined);
    t.equal(await find('scheduler', election('kube-scheduler', 's1', 'overdue')), undefined);
    t.strictSame(await find('controllers', other, election('y', 'c1')), { name: 'c1', term: 1 });
  },
);

void t.test(
  'chooseMachineAddress picks a non-loopback IPv4 address for host-gateway, and keeps the previous address if it still exists',
  async (t) => {
    const ipv4 = (address: string, internal = false) => ({ address, family: 'IPv4', internal }) as const;
    const offline = [ipv4('127.0.0.1', true), { address: '2001:db8::1', family: 'IPv6', internal: false } as const];
    const online = [...offline, ipv4('192.0.2.1'), ipv4('192.0.2.2')];
    t.equal(chooseMachineAddress(offline, '192.0.2.1'), undefined);
    t.equal(chooseMachineAddress(online, '192.0.2.2'), '192.0.2.2');
    t.equal(chooseMachineAddress(online, '192.0.2.9'), '192.0.2.1');
  },
);
