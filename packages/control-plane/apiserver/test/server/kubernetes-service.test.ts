/** Tests the `kubernetes` Service in the `default` namespace, whose endpoints are the running API servers. */
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { type Json, type RestClient, startCluster } from '../support/cluster.ts';
import { service, services } from '../support/objects.ts';

async function read(client: RestClient, path: string): Promise<Json | undefined> {
  const { code, json } = await client.get(path);
  return code === 200 ? json : undefined;
}

const slice = '/apis/discovery.k8s.io/v1/namespaces/default/endpointslices/kubernetes';

t.test(
  'the kubernetes Service gets the first cluster IP, and its endpoints track the running API servers',
  async (t) => {
    const cluster = await startCluster({ advertised: { address: '10.243.0.1', port: 6443 } });
    t.teardown(() => cluster.stop());
    const client = cluster.client();
    const kubernetes = await until(() => read(client, `${services}/kubernetes`));
    t.match(kubernetes.spec, { clusterIP: '127.96.0.1', ports: [{ name: 'https', port: 443, targetPort: 6443 }] });
    const addresses = async (): Promise<string> => {
      const found = (await read(client, slice)) as unknown as { endpoints: { addresses: string[] }[] } | undefined;
      return (found?.endpoints ?? []).flatMap((endpoint) => endpoint.addresses).join();
    };
    await until(addresses, { equals: '10.243.0.1' });

    const other = await cluster.another({ advertised: { address: '10.243.0.2', port: 6443 } });
    await until(addresses, { equals: '10.243.0.1,10.243.0.2' });
    await other.close();
    await until(addresses, { equals: '10.243.0.1' });
    const endpoints = await client.get('/api/v1/namespaces/default/endpoints/kubernetes');
    t.match(endpoints.json, { subsets: [{ addresses: [{ ip: '10.243.0.1' }], ports: [{ port: 6443 }] }] });
  },
);

t.test('after the Service IP range changes, existing Services get cluster IPs from the new range', async (t) => {
  const cluster = await startCluster({ advertised: { address: '10.243.0.1', port: 6443 } });
  t.teardown(() => cluster.stop());
  const client = cluster.client();
  await client.create(services, service('web'));
  await client.create(services, service('headless', { clusterIP: 'None' }));
  await until(() => read(client, slice));
  await cluster.server.close();

  const range = { serviceClusterIpRange: '10.96.0.0/12' };
  const after = cluster.client(cluster.admin, await cluster.another(range));
  t.match((await after.get(`${services}/web`)).json.spec.clusterIP, /^10\./);
  t.equal((await after.get(`${services}/headless`)).json.spec.clusterIP, 'None');
  await until(async () => (await read(after, `${services}/kubernetes`))?.spec.clusterIP, { equals: '10.96.0.1' });
});

t.test(
  'an API server whose local store member is down still serves, but is listed in the kubernetes Service only if no healthy API server remains',
  async (t) => {
    const cluster = await startCluster({ advertised: { address: '10.243.0.1', port: 6443 } });
    t.teardown(() => cluster.stop());
    const sick = await cluster.another({
      advertised: { address: '10.243.0.2', port: 6443 },
      etcdServers: ['http://127.0.0.1:1', cluster.etcd.endpoint],
      etcdPrefersFirst: true,
    });
    const client = cluster.client(cluster.admin, sick);
    const untilAddresses = (expected: string) =>
      until(async () => (await client.get(slice)).text.match(/10\.243\.0\.\d/g)?.join() === expected);
    await until(async () => (await client.get('/readyz')).text, { includes: '[-]etcd-member failed' });
    await untilAddresses('10.243.0.1');
    t.equal((await client.create(services, service('web'))).code, 201);
    await cluster.server.close();
    await t.resolves(untilAddresses('10.243.0.2'));
  },
);
