/**
 * Tests the API objects that servers maintain: the RBAC rules and settings for joining, the data plane's Services, and
 * the shared images.
 */
import { readFileSync, rmSync } from 'node:fs';
import {
  clusterRoleBindings,
  clusterRoles,
  configMaps,
  endpointSlices,
  ingressClasses,
  ingresses,
  namespaces,
  type rbacV1,
  roleBindings,
  roles,
  serverTokens,
  services,
  storageClasses,
} from '@flotilla/api';
import { type ApiClient, createMemoryServer, unlessNotFound } from '@flotilla/api-client';
import { create } from '@flotilla/api-client/test/support/objects';
import { createManualClock, systemClock } from '@flotilla/base';
import { createSteppedClock, day } from '@flotilla/base/test/support/clocks';
import { until } from '@flotilla/base/test/support/until';
import { openImageLibrary } from '@flotilla/oci';
import { packTar, writeImageArchive } from '@flotilla/oci/test/support/image-bench';
import t from 'tap';
import { readClusterInfo } from '../../dist/trust/cluster-info.js';
import { addNode, createContext, createPki, merge, startKind } from '../support/bench.ts';

const system = (name: string) => ({ namespace: 'kube-system', name });
const apiSlice = { namespace: 'default', name: 'kubernetes' };
const endpointsAt = (...addresses: readonly string[]) => addresses.map((address) => ({ addresses: [address] }));
const addApiServers = (api: ApiClient, ...addresses: readonly string[]) =>
  create(api, endpointSlices, {
    metadata: apiSlice,
    addressType: 'IPv4',
    ports: [{ name: 'https', port: 6443 }],
    endpoints: endpointsAt(...addresses),
  });

function describeRule({
  verbs,
  apiGroups = [],
  resources = [],
  resourceNames = [],
  nonResourceURLs = [],
}: rbacV1.PolicyRule): string {
  const what = [
    ...apiGroups.flatMap((group) => resources.map((one) => (group === '' ? one : `${one}.${group}`))),
    ...nonResourceURLs,
  ];
  return [verbs.join(), what.join(), ...resourceNames].join(' ');
}

/**
 * Returns one line for each RoleBinding and ClusterRoleBinding, with its namespace and name, its subjects, and its
 * role's rules or name.
 */
async function describeRights(api: ApiClient): Promise<readonly string[]> {
  const allRoles = [...(await api.resource(roles).list()).items, ...(await api.resource(clusterRoles).list()).items];
  const bindings = [
    ...(await api.resource(roleBindings).list()).items,
    ...(await api.resource(clusterRoleBindings).list()).items,
  ];
  return bindings.map(({ metadata: { namespace, name }, roleRef, subjects = [] }) => {
    const role = allRoles.find(({ metadata }) => metadata.namespace === namespace && metadata.name === roleRef.name);
    const who = subjects
      .map((one) => one.name.replace('system:bootstrappers:kubeadm:default-node-token', 'tokens'))
      .join();
    return `${namespace ?? '*'}/${name} | ${who} | ${role?.rules?.map(describeRule).join('; ') ?? roleRef.name}`;
  });
}

t.test('the join-objects component maintains the objects that machines need in order to join', async (t) => {
  const [api, clock, { state }] = [createMemoryServer().client(), createSteppedClock(), createContext(t)];
  const authorityFile = `${state.pki}/ca.crt`;
  const options = {
    clusterName: 'flotilla',
    podCidr: '10.244.0.0/16',
    serviceCidr: '10.96.0.0/12',
    dnsAddress: '10.96.0.10',
    address: '192.0.2.1:6443',
    authorityFile,
  };
  const { logger } = await startKind(t, 'join-objects', options, { clock, admin: { api } });
  const read = async (name: string, namespace = 'kube-system') =>
    (await api.resource(configMaps).get({ namespace, name })).data ?? {};

  await t.test('the join-objects component retries a failed reconciliation with increasing delays', async (t) => {
    t.strictSame([await clock.asleep(), await clock.step()], [500, 1_000]);
    t.match(logger.take()[0], ['warn', 'failed to reconcile the objects for joining', { reason: /ENOENT/ }]);
    await createPki(state.pki);
    t.strictSame([await clock.step(), logger.take()], [30_000, []]);
  });

  await t.test(
    'the RBAC rules for joining give bootstrap tokens and nodes only the permissions that they need',
    async (t) => {
      const csr = 'system:certificates.k8s.io';
      const expected = [
        'kube-public/kubeadm:bootstrap-signer-clusterinfo | system:anonymous | get configmaps cluster-info',
        'kube-system/kubeadm:nodes-kubeadm-config | tokens,system:nodes | get configmaps kubeadm-config',
        'kube-system/kubeadm:kubelet-config | tokens,system:nodes | get configmaps kubelet-config',
        'kube-system/flotilla:config | tokens,system:nodes | get configmaps flotilla-config',
        'kube-system/flotilla:status | system:nodes | get configmaps flotilla-status',
        'kube-system/flotilla:snapshots | system:nodes | get configmaps flotilla-snapshots',
        'kube-system/flotilla:addons | system:nodes | get,list,watch configmaps flotilla-addons',
        'kube-system/flotilla:external-ips | system:nodes,system:kube-proxy | get,list,watch configmaps flotilla-external-ips',
        'kube-system/flotilla:addresses | system:nodes,system:kube-proxy | get,list,watch configmaps flotilla-addresses',
        'kube-system/flotilla:shared-images | system:nodes | get configmaps flotilla-images',
        '*/flotilla:read-elections | system:nodes | get /flotilla/elections',
        '*/flotilla:read-findings | system:nodes | get /flotilla/status',
        '*/flotilla:shared-images | system:nodes | get /flotilla/images/*',
        '*/flotilla:data-plane-users | system:nodes | impersonate users system:kube-dns system:kube-proxy',
        '*/flotilla:dns-metrics | system:kube-dns | system:auth-delegator',
        '*/flotilla:proxy-metrics | system:kube-proxy | system:auth-delegator',
        '*/flotilla:node-network | system:nodes | list,watch namespaces,nodes,persistentvolumes,pods,services; list,watch endpointslices.discovery.k8s.io; list,watch networkpolicies.networking.k8s.io,servicecidrs.networking.k8s.io',
        `*/flotilla:kubelet-serving-approver | system:kube-controller-manager | ${csr}:kubelet-serving-approver`,
        `*/flotilla:server-keys | ${serverTokens.group} | post ${serverTokens.path}`,
        '*/kubeadm:get-nodes | tokens | get nodes',
        '*/kubeadm:kubelet-bootstrap | tokens | system:node-bootstrapper',
        `*/kubeadm:node-autoapprove-bootstrap | tokens | ${csr}:certificatesigningrequests:nodeclient`,
        `*/kubeadm:node-autoapprove-certificate-rotation | system:nodes | ${csr}:certificatesigningrequests:selfnodeclient`,
      ];
      t.strictSame((await describeRights(api)).toSorted(), expected.toSorted());
    },
  );

  await t.test(
    "the join ConfigMaps publish the cluster's settings for Flotilla machines and for kubeadm",
    async (t) => {
      t.strictSame(await read('flotilla-config'), {
        podCidr: '10.244.0.0/16',
        serviceCidr: '10.96.0.0/12',
        virtualAddress: '',
      });
      t.strictSame(await read('flotilla-addresses'), { loadBalancers: 'cluster', nodePorts: 'cluster' });
      t.match(
        (await read('kubeadm-config'))['ClusterConfiguration'],
        'podSubnet: "10.244.0.0/16"\n  serviceSubnet: "10.96.0.0/12"',
      );
      t.match((await read('kubelet-config'))['kubelet'], 'clusterDNS: [10.96.0.10]');
      t.strictSame([await read('flotilla-status'), await read('flotilla-snapshots')], [{}, {}]);
      await api.resource(configMaps).patch(system('kubelet-config'), merge({ data: { kubelet: 'edited' } }));
      await clock.step();
      t.strictSame(await read('kubelet-config'), { kubelet: 'edited' });
    },
  );

  await t.test(
    'the cluster-info ConfigMap changes its server URL only when that API server is no longer an endpoint of the kubernetes Service',
    async (t) => {
      const published = async () => readClusterInfo({ data: await read('cluster-info', 'kube-public') });
      t.strictSame(await published(), {
        server: 'https://192.0.2.1:6443',
        authority: readFileSync(authorityFile, 'utf8'),
      });
      await addApiServers(api, '192.0.2.3', '192.0.2.2');
      const kubeconfig = (await read('cluster-info', 'kube-public'))['kubeconfig']?.replace('192.0.2.1', '192.0.2.2');
      await api
        .resource(configMaps)
        .patch({ namespace: 'kube-public', name: 'cluster-info' }, merge({ data: { kubeconfig } }));
      await clock.step();
      t.equal((await published())?.server, 'https://192.0.2.2:6443');
      await api.resource(endpointSlices).patch(apiSlice, merge({ endpoints: endpointsAt('192.0.2.3') }));
      await clock.step();
      t.equal((await published())?.server, 'https://192.0.2.1:6443');
      t.strictSame(
        ['  server: a', '  certificate-authority-data: a'].map((text) =>
          readClusterInfo({ data: { kubeconfig: text } }),
        ),
        [undefined, undefined],
      );
    },
  );

  await t.test('a cluster with a virtual address publishes it instead of the address of a server', async (t) => {
    const own = createSteppedClock();
    await startKind(t, 'join-objects', { ...options, virtualAddress: '192.0.2.100' }, { clock: own, admin: { api } });
    await own.asleep();
    t.equal(readClusterInfo({ data: await read('cluster-info', 'kube-public') })?.server, 'https://192.0.2.100:6443');
    t.equal((await read('flotilla-config'))['virtualAddress'], '192.0.2.100');
  });
});

t.test(
  "the ingress controller runs for any Ingress, but its LoadBalancer exists only for Flotilla's own",
  async (t) => {
    const [clock, demands] = [createManualClock(), [] as boolean[]];
    const api = createMemoryServer({ clock }).client();
    const web = { namespace: 'default', name: 'web' };
    const after = async (ms: number) => {
      for (let round = 0; round < 20; round++) await clock.advance(ms / 20);
      return [demands.splice(0), (await api.resource(services).list()).items.map(({ metadata }) => metadata.name)];
    };
    await create(api, ingresses, {
      metadata: web,
      spec: { defaultBackend: { service: { name: 'web', port: { number: 80 } } } },
    });
    await startKind(
      t,
      'node-objects',
      { dnsAddress: '10.96.0.10' },
      { clock, admin: { api }, setDemand: ({ isNeeded }) => void demands.push(isNeeded) },
    );
    t.strictSame(await after(0), [[true], ['flotilla-ingress', 'kube-dns']]);
    await api.resource(ingresses).patch(web, merge({ spec: { ingressClassName: 'other' } }));
    t.strictSame(await after(0), [[], ['kube-dns']]);
    await api.resource(ingresses).delete(web);
    t.strictSame(await after(0), [[], ['kube-dns']]);
    t.strictSame(await after(60_000), [[false], ['kube-dns']]);
    await create(api, configMaps, { metadata: system('flotilla-addons'), data: { ingress: 'disabled' } });
    t.strictSame(await after(0), [[false], ['kube-dns']]);
  },
);

t.test('the node-objects component maintains the Services, classes and RBAC rules of the data plane', async (t) => {
  const clock = createManualClock();
  const api = createMemoryServer({ clock }).client();
  const settle = async (ms = 0): Promise<void> => {
    for (let round = 0; round < 20; round++) await clock.advance(round === 0 ? ms : 0);
  };
  await create(api, namespaces, { metadata: { name: 'kube-system' } });
  await create(api, configMaps, {
    metadata: system('flotilla-addons'),
    data: { storage: 'disabled', ingress: 'disabled' },
  });
  for (const [name, address] of Object.entries({ b: '192.0.2.2', worker: '192.0.2.9' }))
    await addNode(api, name, { address });
  await addApiServers(api, '192.0.2.1', '192.0.2.2');
  await create(api, endpointSlices, {
    metadata: { namespace: 'default', name: 'other' },
    addressType: 'IPv4',
    endpoints: endpointsAt('192.0.2.9'),
  });
  const { logger } = await startKind(t, 'node-objects', { dnsAddress: '10.96.0.10' }, { clock, admin: { api } });
  await settle();
  const service = (name: string) => unlessNotFound(api.resource(services).get(system(name)));
  const slice = (name: string) => unlessNotFound(api.resource(endpointSlices).get(system(name)));
  const classCounts = async () => [
    (await api.resource(storageClasses).list()).items.length,
    (await api.resource(ingressClasses).list()).items.length,
  ];
  const endpoints = ['a', 'b'].map((name, i) => ({
    addresses: [`192.0.2.${i + 1}`],
    conditions: { ready: true },
    nodeName: name,
    hints: { forNodes: [{ name }] },
  }));

  await t.test("the endpoints of the kube-dns Service are the cluster's server machines", async (t) => {
    await addNode(api, 'a');
    await settle();
    t.hasStrict(await service('kube-dns'), {
      metadata: {
        labels: { 'k8s-app': 'kube-dns', 'kubernetes.io/cluster-service': 'true', 'kubernetes.io/name': 'CoreDNS' },
      },
      spec: {
        clusterIP: '10.96.0.10',
        ports: [
          { name: 'dns', protocol: 'UDP', port: 53, targetPort: 10053 },
          { name: 'dns-tcp', protocol: 'TCP', port: 53, targetPort: 10053 },
        ],
      },
    });
    t.hasStrict(await slice('kube-dns'), {
      metadata: {
        labels: { 'kubernetes.io/service-name': 'kube-dns', 'endpointslice.kubernetes.io/managed-by': 'flotilla.dev' },
      },
      ports: [
        { name: 'dns', protocol: 'UDP', port: 10053 },
        { name: 'dns-tcp', protocol: 'TCP', port: 10053 },
      ],
    });
    t.same((await slice('kube-dns'))?.endpoints, endpoints);
  });

  await t.test(
    'the default StorageClass, IngressClass and ingress RBAC rules are created only if their add-ons are enabled',
    async (t) => {
      t.strictSame(await classCounts(), [0, 0]);
      await api.resource(configMaps).delete(system('flotilla-addons'));
      await settle();
      t.strictSame(await classCounts(), [1, 1]);
      const user = 'flotilla:ingress-controller';
      t.strictSame(await describeRights(api), [
        `kube-system/${user} | ${user} | create,delete,list,update,watch configmaps`,
        `*/${user} | ${user} | list,watch namespaces,nodes,pods,secrets,services; list,watch endpointslices.discovery.k8s.io; ` +
          'list,watch ingresses.networking.k8s.io,ingressclasses.networking.k8s.io,servicecidrs.networking.k8s.io; update ingresses/status.networking.k8s.io; create,patch,update events,events.events.k8s.io',
      ]);
    },
  );

  await t.test(
    'the ingress LoadBalancer on ports 80 and 443 exists only while there is an Ingress and the add-on is enabled',
    async (t) => {
      t.equal(await service('flotilla-ingress'), undefined);
      await create(api, ingresses, {
        metadata: { namespace: 'default', name: 'web' },
        spec: { defaultBackend: { service: { name: 'web', port: { number: 80 } } } },
      });
      await settle();
      t.hasStrict((await service('flotilla-ingress'))?.spec, {
        type: 'LoadBalancer',
        allocateLoadBalancerNodePorts: false,
        ports: [
          { name: 'http', protocol: 'TCP', port: 80, targetPort: 10080 },
          { name: 'https', protocol: 'TCP', port: 443, targetPort: 10443 },
        ],
      });
      t.same((await slice('flotilla-ingress'))?.endpoints, endpoints);
      await create(api, configMaps, { metadata: system('flotilla-addons'), data: { ingress: 'disabled' } });
      await settle();
      t.strictSame([await service('flotilla-ingress'), await slice('flotilla-ingress')], [undefined, undefined]);
    },
  );

  await t.test(
    'the kube-dns Service and the externalIPs allow list are recreated within a minute of being deleted',
    async (t) => {
      await api.resource(services).delete(system('kube-dns'));
      await api.resource(configMaps).delete(system('flotilla-external-ips'));
      await settle(60_000);
      t.ok(await service('kube-dns'));
      t.ok(await api.resource(configMaps).get(system('flotilla-external-ips')));
      t.strictSame(
        logger.lines.filter(([level]) => level === 'warn' || level === 'error'),
        [],
      );
    },
  );
});

t.test(
  'the image-sync component logs a failure to copy a shared image, and deletes its local copy when the image is no longer shared',
  async (t) => {
    const [api, { state }] = [createMemoryServer().client(), createContext(t)];
    const [directory, archive, metadata] = [state.sharedImages, `${state.root}/image.tar`, system('flotilla-images')];
    const library = openImageLibrary({ directory, clock: systemClock });
    t.teardown(() => library.close());
    await writeImageArchive(archive, [{ name: 'app:1', layers: [await packTar([{ name: 'file', text: 'app' }])] }]);
    await library.load(archive);
    rmSync(archive);
    const entry = (digest = '') => JSON.stringify({ name: 'app:1', digest, id: digest, size: 1 });
    await create(api, configMaps, { metadata, data: { app: entry(library.store.list()[0]?.manifest) } });
    const clock = createManualClock(Date.now() + day);
    const { logger } = await startKind(
      t,
      'image-sync',
      { directory, kubeconfig: state.kubeconfig, serversFile: state.apiServers },
      { clock, admin: { api } },
    );
    const warnings = () => logger.lines.filter(([level]) => level === 'warn');
    await until(() => warnings().length > 0);
    t.match(warnings()[0], ['warn', 'failed to copy a shared image', { reason: /kubeconfig/ }]);
    await clock.advance(2_000);
    await until(() => warnings().length > 1);
    await api.resource(configMaps).patch(metadata, merge({ data: { app: null } }));
    await until(() => library.store.list().length, { equals: 0 });
  },
);
