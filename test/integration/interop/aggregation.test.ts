/**
 * Tests API aggregation with kubectl and the upstream `apiextensions-apiserver`. It runs as an extension server behind
 * Flotilla's API server, and keeps its objects in Flotilla's store.
 */
import { writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import t from 'tap';
import { longTimeouts, smallCluster, startCluster } from '../../support/cluster.ts';
import { startExtensionServer } from '../../support/extension-server.ts';
import { skipWithout } from '../../support/programs.ts';

const group = 'example.com';
const definition = {
  apiVersion: 'apiextensions.k8s.io/v1',
  kind: 'CustomResourceDefinition',
  metadata: { name: `things.${group}` },
  spec: {
    group,
    scope: 'Namespaced',
    names: { plural: 'things', kind: 'Thing' },
    versions: [
      {
        name: 'v1',
        served: true,
        storage: true,
        additionalPrinterColumns: [{ name: 'Size', type: 'integer', jsonPath: '.spec.size' }],
        schema: {
          openAPIV3Schema: {
            type: 'object',
            properties: {
              spec: { type: 'object', properties: { size: { type: 'integer' } } },
            },
          },
        },
      },
    ],
  },
};
const place = { namespace: 'default', name: 'extension' };

/** Returns the Service, EndpointSlice and APIService that register the extension server at `port` with the cluster. */
const registration = (port: number): object => ({
  apiVersion: 'v1',
  kind: 'List',
  items: [
    {
      apiVersion: 'v1',
      kind: 'Service',
      metadata: place,
      spec: { ports: [{ name: 'https', port: 443, targetPort: port }] },
    },
    {
      apiVersion: 'discovery.k8s.io/v1',
      kind: 'EndpointSlice',
      metadata: { ...place, labels: { 'kubernetes.io/service-name': place.name } },
      addressType: 'IPv4',
      endpoints: [{ addresses: ['127.0.0.1'], conditions: { ready: true } }],
      ports: [{ name: 'https', port }],
    },
    {
      apiVersion: 'apiregistration.k8s.io/v1',
      kind: 'APIService',
      metadata: { name: `v1.${group}` },
      spec: {
        group,
        version: 'v1',
        service: place,
        insecureSkipTLSVerify: true,
        groupPriorityMinimum: 1000,
        versionPriority: 15,
      },
    },
  ],
});
const thing = (namespace: string): object => ({
  apiVersion: `${group}/v1`,
  kind: 'Thing',
  metadata: { name: 'one', namespace },
  spec: { size: 3 },
});

t.test(
  "the upstream apiextensions-apiserver works as an aggregated API server behind Flotilla's",
  { skip: skipWithout('apiextensions-apiserver') },
  async (t) => {
    const cluster = await startCluster(t, { ...smallCluster, ...longTimeouts });
    const { directory, kubeconfig } = cluster;
    const { storeEndpoints, storeCredential } = cluster.running();
    const server = await startExtensionServer({
      folder: join(directory, 'extension'),
      etcdServers: storeEndpoints,
      trust: { kubeconfig },
      flags: [
        '--etcd-prefix=/extension',
        `--etcd-cafile=${storeCredential.authority}`,
        `--etcd-certfile=${storeCredential.certificate}`,
        `--etcd-keyfile=${storeCredential.key}`,
      ],
    });
    t.teardown(() => server.stop());
    const kubectl = async (...args: string[]): Promise<string> => {
      const { code, stdout, stderr } = await cluster.kubectl(...args);
      if (code !== 0) throw new Error(`kubectl ${args.join(' ')}: ${stderr}`);
      return stdout;
    };
    const fileOf = async (name: string, object: object): Promise<string> => {
      const file = join(directory, `${name}.json`);
      await writeFile(file, JSON.stringify(object));
      return file;
    };

    // Send the CustomResourceDefinition directly to the extension server. Through the cluster's endpoint, Flotilla's
    // own API server would handle it.
    const itself = [`--server=https://127.0.0.1:${server.port}`, '--insecure-skip-tls-verify'];
    const definitions = '/apis/apiextensions.k8s.io/v1/customresourcedefinitions';
    await until('the extension server is ready', async () => {
      return (await cluster.kubectl(...itself, 'get', '--raw', '/readyz')).code === 0;
    });
    await kubectl(...itself, 'create', `--raw=${definitions}`, '-f', await fileOf('definition', definition));
    await kubectl('apply', '-f', await fileOf('registration', registration(server.port)));
    await kubectl('wait', '--for=condition=Available', `apiservice/v1.${group}`, '--timeout=-1s');

    t.match(await kubectl('api-resources', `--api-group=${group}`), /things +example\.com\/v1 +true +Thing/);
    const file = await fileOf('thing', thing('default'));
    t.match(await kubectl('apply', '-f', file), 'thing.example.com/one created');
    t.match(await kubectl('apply', '--server-side', '--force-conflicts', '-f', file), 'serverside-applied');
    t.match(await kubectl('get', 'things'), /NAME +SIZE\none +3/);

    const asJane = ['get', 'things', '--as=jane'];
    t.match(await cluster.kubectl(...asJane), { code: 1, stderr: /cannot list resource "things"/ });
    await kubectl('create', 'role', 'reader', '--verb=get,list', `--resource=things.${group}`);
    await kubectl('create', 'rolebinding', 'reader', '--role=reader', '--user=jane');
    // Poll, because both servers authorize the request, and each may cache the earlier denial for a while.
    await until('jane may read', async () => (await cluster.kubectl(...asJane)).code, { equals: 0 });

    const missing = await cluster.kubectl('create', '-f', await fileOf('nowhere', thing('nowhere')));
    t.match(missing, { code: 1, stderr: /namespaces "nowhere" not found/ }, 'its admission knows the namespaces');
    await kubectl('create', 'namespace', 'short');
    await kubectl('create', '-f', await fileOf('short', thing('short')));
    await kubectl('delete', 'namespace', 'short');
    t.equal(
      (await kubectl('get', 'things', '-A', '-o', 'name')).trim(),
      'thing.example.com/one',
      'what a namespace held is gone',
    );

    await server.stop();
    t.match(await cluster.kubectl('get', 'things'), {
      code: 1,
      stderr: /ServiceUnavailable|unable to handle the request/,
    });
    t.match(await kubectl('get', 'namespaces', '-o', 'name'), 'namespace/default');
  },
);
