/** Tests how the API server allocates, releases and repairs the cluster IPs and node ports of Services. */
import { until } from '@flotilla/base/test/support/until';
import { createEtcdClient, prefixRange } from '@flotilla/store-client';
import type { Service } from '@flotilla/api';
import t from 'tap';
import { type Response, startCluster } from '../support/cluster.ts';
import { service, services } from '../support/objects.ts';

/** The test cluster. Its /29 Service range has only six usable addresses. */
const cluster = await startCluster({ serviceClusterIpRange: '127.96.0.0/29' });
t.teardown(() => cluster.stop());
const client = cluster.client();
const store = createEtcdClient({ endpoints: [cluster.etcd.endpoint] });
t.teardown(() => store.close());

const taken = async (): Promise<string[]> => {
  const { kvs } = await store.kv.range({ ...prefixRange('/registry/ipaddresses/'), keysOnly: true });
  return kvs.map(({ key }) => Buffer.from(key).toString().split('/').at(-1) ?? '');
};

t.test(
  'Services created concurrently through two API servers get distinct cluster IPs until the range is full',
  async (t) => {
    const other = cluster.client(cluster.admin, await cluster.another());
    const answers = await Promise.all(
      Array.from({ length: 8 }, (_, index) =>
        (index % 2 === 0 ? client : other).create(services, service(`s${index}`)),
      ),
    );
    const made = answers.filter(({ code }) => code === 201).map(({ json }) => json.spec.clusterIP);
    t.equal(new Set(made).size, 6);
    t.strictSame((await taken()).sort(), [...made].sort());
    for (const address of made) t.match(address, /^127\.96\.0\.[1-6]$/);
    const [refused] = answers.filter(({ code }) => code !== 201);
    t.match(refused?.json, { code: 500, message: 'Internal error occurred: failed to allocate IP: range is full' });
  },
);

t.test('deleting a Service releases its cluster IP, which another Service can then request', async (t) => {
  const { json } = await client.get(services);
  const [first] = json.items;
  if (!first) throw new Error('there is no service');
  await client.remove(`${services}/${first.metadata.name}`);
  t.equal((await taken()).length, 5);
  const address = first.spec.clusterIP;
  const wanted = await client.create(services, service('wanted', { clusterIP: address }));
  t.match(wanted.json.spec, {
    clusterIP: address,
    clusterIPs: [address],
    ipFamilies: ['IPv4'],
    ipFamilyPolicy: 'SingleStack',
  });
  const again = await client.create(services, service('again', { clusterIP: address }));
  t.match(again.json, { code: 422, details: { causes: [{ field: 'spec.clusterIPs' }] } });
  t.match(again.json.message, `failed to allocate IP ${address}: provided IP is already allocated`);
  const outside = await client.create(services, service('outside', { clusterIP: '10.0.0.1' }));
  t.match(outside.json.message, 'the provided IP is not in the valid range');
});

t.test('headless and ExternalName Services get no cluster IP', async (t) => {
  const before = await taken();
  const headless = await client.create(services, service('headless', { clusterIP: 'None' }));
  t.match(headless.json.spec, { clusterIP: 'None', clusterIPs: ['None'] });
  const external = await client.create(
    services,
    service('external', { type: 'ExternalName', externalName: 'example.com', ports: [] }),
  );
  t.equal(external.code, 201, external.text);
  t.notOk('clusterIP' in external.json.spec);
  t.strictSame(await taken(), before);
});

t.test('updating a Service keeps its cluster IP, and changing its type to ExternalName releases the IP', async (t) => {
  const url = `${services}/wanted`;
  const { json } = await client.get(url);
  const kept = await client.send(url, {
    method: 'PUT',
    body: { ...service('wanted', { ports: [{ port: 81 }] }), metadata: json.metadata },
  });
  t.equal(kept.json.spec.clusterIP, json.spec.clusterIP);
  const changed = await client.patch(url, {
    spec: { type: 'ExternalName', externalName: 'example.com', clusterIP: null, clusterIPs: null },
  });
  t.equal(changed.code, 200, changed.text);
  t.notOk((await taken()).includes(json.spec.clusterIP));
});

t.test('a dry-run creation of a Service allocates no cluster IP', async (t) => {
  const before = await taken();
  const { code } = await client.create(`${services}?dryRun=All`, service('dry'));
  t.equal(code, 201);
  t.strictSame(await taken(), before);
});

/** Parses a response as a Service. */
const made = ({ text }: Response): Service => JSON.parse(text) as Service;
const nodePortsOf = ({ spec }: Service): readonly number[] => (spec.ports ?? []).map(({ nodePort = 0 }) => nodePort);
/** Deletes the named Services to release their cluster IPs, because the range has only six. */
const free = async (...names: readonly string[]): Promise<void> => {
  for (const name of names) await client.remove(`${services}/${name}`);
};
await t.test('all Services can be deleted, which frees their cluster IPs for the remaining tests', async () => {
  const { json } = await client.get(services);
  await free(...json.items.map(({ metadata }: { metadata: { name: string } }) => metadata.name));
});

t.test(
  "a Service's node ports are allocated from the node port range, and TCP and UDP ports with the same number share one node port",
  async (t) => {
    const ports = [
      { name: 'tcp', port: 53, protocol: 'TCP' },
      { name: 'udp', port: 53, protocol: 'UDP' },
      { name: 'metrics', port: 80, protocol: 'TCP' },
    ];
    const numbers = nodePortsOf(made(await client.create(services, service('np', { type: 'NodePort', ports }))));
    t.ok(
      numbers.every((port) => port >= 30_000 && port <= 32_767),
      numbers.join(),
    );
    t.equal(numbers[0], numbers[1]);
    t.not(numbers[0], numbers[2]);
    const patched = made(await client.patch(`${services}/np`, { spec: { sessionAffinity: 'ClientIP' } }));
    t.strictSame(nodePortsOf(patched), numbers);
    const inner = made(await client.patch(`${services}/np`, { spec: { type: 'ClusterIP' } }));
    t.strictSame(nodePortsOf(inner), [0, 0, 0]);
    const again = { type: 'NodePort', ports: [{ port: 80, nodePort: numbers[0] }] };
    const other = await client.create(services, service('np-other', again));
    t.equal(other.code, 201, 'a port that was given back is free');
    await free('np', 'np-other');
  },
);

t.test('a Service that requests an allocated or out-of-range node port is rejected', async (t) => {
  const fixed = (name: string, nodePort: number) =>
    client.create(services, service(name, { type: 'NodePort', ports: [{ port: 80, nodePort }] }));
  t.equal((await fixed('np-fixed', 31_234)).code, 201);
  const clash = await fixed('np-clash', 31_234);
  t.match(clash.json, {
    code: 422,
    message:
      'Service "np-clash" is invalid: spec.ports[0].nodePort: Invalid value: 31234: provided port is already allocated',
  });
  const outside = await fixed('np-out', 8080);
  t.match(outside.json.message, 'provided port is not in the valid range. The range of valid ports is 30000-32767');
  await free('np-fixed');
  t.equal((await fixed('np-clash', 31_234)).code, 201);
  await free('np-clash');
});

t.test(
  "an ExternalName Service that lists another Service's node port does not acquire the port on a type change or release it on deletion",
  async (t) => {
    const at = (nodePort: number) => ({ type: 'NodePort', ports: [{ port: 80, nodePort }] });
    made(await client.create(services, service('owner', at(31_235))));
    for (const nodePort of [31_235, 70_000]) {
      made(
        await client.create(services, service('alias', { ...at(nodePort), type: 'ExternalName', externalName: 'a.b' })),
      );
      const changed = await client.patch(`${services}/alias`, { spec: { type: 'NodePort', externalName: null } });
      t.equal(changed.code, 422, `a change of the type does not give it port ${nodePort}`);
      await free('alias');
    }
    const second = await client.create(services, service('second', at(31_235)));
    t.equal(second.code, 422, 'its deletion does not free the port');
    await free('owner', 'second');
  },
);

t.test("a Service's healthCheckNodePort cannot equal one of its own node ports", async (t) => {
  const ports = [{ port: 80, nodePort: 31_236 }];
  const spec = { type: 'LoadBalancer', externalTrafficPolicy: 'Local', healthCheckNodePort: 31_236, ports };
  t.match((await client.create(services, service('twice', spec))).text, 'provided port is already allocated');
  await free('twice');
});

t.test(
  'a LoadBalancer Service with externalTrafficPolicy Local gets a healthCheckNodePort even if node port allocation is off',
  async (t) => {
    const spec = { type: 'LoadBalancer', externalTrafficPolicy: 'Local', allocateLoadBalancerNodePorts: false };
    const balanced = made(await client.create(services, service('lb', spec)));
    t.ok((balanced.spec.healthCheckNodePort ?? 0) >= 30_000);
    t.strictSame(nodePortsOf(balanced), [0]);
    await free('lb');
  },
);

t.test(
  'each cluster IP has an IPAddress object, and a starting API server repairs missing and stale allocations',
  async (t) => {
    const owner = made(await client.create(services, service('owner', { type: 'NodePort' })));
    const { clusterIP } = owner.spec;
    const [nodePort] = nodePortsOf(owner);
    const url = '/apis/networking.k8s.io/v1/ipaddresses';
    const address = await client.get(`${url}/${clusterIP}`);
    t.match(address.json, { spec: { parentRef: { resource: 'services', namespace: 'default', name: 'owner' } } });
    await client.remove(`${url}/${clusterIP}`);
    await store.kv.put({ key: '/flotilla/node-ports/32000', value: 'default/ghost/1' });
    await store.kv.deleteRange({ key: `/flotilla/node-ports/${nodePort}` });
    const repairing = await cluster.another();
    const portKeys = async (): Promise<string> => {
      const { kvs } = await store.kv.range({ ...prefixRange('/flotilla/node-ports/'), keysOnly: true });
      return kvs.map(({ key }) => Buffer.from(key).toString()).join();
    };
    const isRepaired = async (): Promise<boolean> =>
      (await client.get(`${url}/${clusterIP}`)).code === 200 &&
      (await portKeys()) === `/flotilla/node-ports/${nodePort}`;
    await until(isRepaired);
    await repairing.close();
    await free('owner');
    t.equal((await client.get(`${url}/${clusterIP}`)).code, 404);
  },
);

t.test(
  'an additional ServiceCIDR provides cluster IPs, and its deletion waits until no Service uses them',
  async (t) => {
    const url = '/apis/networking.k8s.io/v1/servicecidrs';
    t.match((await client.get(`${url}/kubernetes`)).json, {
      spec: { cidrs: ['127.96.0.0/29'] },
      status: { conditions: [{ type: 'Ready', status: 'True' }] },
    });
    const range = await client.create(url, {
      apiVersion: 'networking.k8s.io/v1',
      kind: 'ServiceCIDR',
      metadata: { name: 'more' },
      spec: { cidrs: ['127.97.0.0/24'] },
    });
    t.equal(range.code, 201, range.text);
    while ((await client.get(`${url}/more`)).json.status?.conditions === undefined) {
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
    const { json } = await client.create(services, service('far', { clusterIP: '127.97.0.7' }));
    t.equal(json.spec.clusterIP, '127.97.0.7');
    await client.remove(`${url}/more`);
    t.match((await client.get(`${url}/more`)).text, 'deletionTimestamp', 'it is held');
    const late = await client.create(services, service('late', { clusterIP: '127.97.0.8' }));
    t.equal(late.code, 422);
    await free('far');
    await until(async () => (await client.get(`${url}/more`)).code, { equals: 404 });
  },
);
