/** Tests `flotilla/cluster` with simulated pods, where the cluster runs in a worker thread of the test process. */
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import type { IncomingMessage } from 'node:http';
import { get } from 'node:https';
import { createRequire } from 'node:module';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { configMaps, deployments, nodes, pods } from '@flotilla/api';
import { until } from '@flotilla/base/test/support/until';
import type { Cluster, startCluster as StartCluster } from '@flotilla/sdk/cluster';
import t from 'tap';

// Load the bundled build, as the npm package ships it, because `startCluster` expects the worker thread's script next
// to its own file.
const { startCluster } = createRequire(import.meta.url)('../../cli/dist/bundle/cluster.cjs') as {
  readonly startCluster: typeof StartCluster;
};

const container = { name: 'main', image: 'example' };

function deployment(name: string, replicas: number): object {
  const labels = { app: name };
  const template = { metadata: { labels }, spec: { containers: [container] } };
  const spec = { replicas, selector: { matchLabels: labels }, template };
  return { apiVersion: 'apps/v1', kind: 'Deployment', metadata: { name }, spec };
}

function pod(name: string, spec: object = {}): object {
  return { apiVersion: 'v1', kind: 'Pod', metadata: { name }, spec: { containers: [container], ...spec } };
}

t.test('startCluster starts a working cluster with simulated pods inside the test process', async (t) => {
  const cluster: Cluster = await startCluster({ nodes: 2 });
  t.teardown(() => cluster.close());

  await t.test("the test cluster's nodes have the predictable names node-0 and node-1", async (t) => {
    const { items } = await cluster.client.resource(nodes).list({});
    t.same(
      items.map(({ metadata }) => metadata.name),
      ['node-0', 'node-1'],
    );
  });

  await t.test("a Node with kwok's annotation is simulated, and its pods have init container statuses", async (t) => {
    const node = { apiVersion: 'v1', kind: 'Node', status: { capacity: { cpu: '3', memory: '1Gi', pods: '5' } } };
    const metadata = { name: 'own', labels: { own: 'yes' }, annotations: { 'kwok.x-k8s.io/node': 'fake' } };
    const initContainers = [
      { ...container, name: 'first' },
      { ...container, name: 'sidecar', restartPolicy: 'Always' },
    ];
    const namespace = await cluster.namespace();
    await cluster.client.resource(nodes).create({ ...node, metadata });
    await namespace.apply(
      { ...node, metadata: { name: 'plain' } },
      pod('p', { nodeSelector: metadata.labels, initContainers }),
    );
    await namespace.ready('node/own', 'pod/p');
    await t.rejects(cluster.ready('node/plain', { timeoutMs: 0 }), { code: 'NOT_READY' });
    t.equal((await cluster.client.resource(nodes).get(metadata)).status?.allocatable?.['cpu'], '3');
    const { status } = await cluster.client.resource(pods).get({ namespace: namespace.name, name: 'p' });
    t.match(status?.initContainerStatuses, [{ state: { terminated: { exitCode: 0 } } }, { started: true }]);
    await namespace.delete();
    for (const name of ['own', 'plain']) await cluster.client.resource(nodes).delete({ name });
  });

  await t.test('apply() removes the fields that a later version of an object has dropped', async (t) => {
    const place = await cluster.namespace();
    for (const data of [{ kept: '1', dropped: '2' }, { kept: '1' }])
      await place.apply({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { name: 'less' }, data });
    const { data } = await cluster.client.resource(configMaps).get({ namespace: place.name, name: 'less' });
    t.same(data, { kept: '1' });
    await place.delete();
  });

  await t.test(
    'apply() accepts glob patterns, directories and objects, and rejects paths that match no manifest',
    async (t) => {
      const directory = mkdtempSync(join(tmpdir(), 'flotilla-manifests-'));
      t.teardown(() => rmSync(directory, { recursive: true }));
      mkdirSync(join(directory, 'one'));
      writeFileSync(join(directory, 'one', 'a.yaml'), JSON.stringify(deployment('a', 2)));
      writeFileSync(join(directory, 'one', 'b.json'), JSON.stringify(deployment('b', 1)));
      writeFileSync(join(directory, 'one', 'notes.txt'), 'no manifest');
      const place = await cluster.namespace();
      await place.apply(`${directory}/*/a.y?ml`, join(directory, 'one'), deployment('c', 1));
      await place.ready('deployment/a', 'deploy/b', 'deployments.apps/c');
      const { items } = await cluster.client.resource(pods).list({ namespace: place.name });
      t.equal(items.length, 4);
      await t.rejects(place.apply(`${directory}/*.yaml`), { code: 'MANIFEST_INVALID' });
      await t.rejects(place.apply('nowhere.yaml'), { code: 'MANIFEST_INVALID', message: /^cannot read nowhere\.yaml/ });
      await place.delete();
    },
  );

  await t.test(
    'apply() accepts a custom resource together with its CustomResourceDefinition, in any order',
    async (t) => {
      const names = { kind: 'Boat', plural: 'boats', singular: 'boat' };
      const schema = { openAPIV3Schema: { type: 'object', 'x-kubernetes-preserve-unknown-fields': true } };
      const versions = [{ name: 'v1', served: true, storage: true, schema }];
      const spec = { group: 'example.com', scope: 'Namespaced', names, versions };
      const boat = { apiVersion: 'example.com/v1', kind: 'Boat', metadata: { name: 'one' } };
      const definition = { kind: 'CustomResourceDefinition', metadata: { name: 'boats.example.com' }, spec };
      // The CustomResourceDefinition is passed last on purpose: apply() must reorder it before the custom resource.
      await cluster.apply(boat, { apiVersion: 'apiextensions.k8s.io/v1', ...definition });
      await t.rejects(cluster.ready('boat/one', { timeoutMs: 0 }), /no controller has given it/);
      await cluster.apply({ ...boat, status: { conditions: [{ type: 'Ready', status: 'True' }] } });
      await t.resolves(cluster.ready('boat/one'));
    },
  );

  await t.test('when ready() times out, its error names the object and the reason it is not ready', async (t) => {
    const place = await cluster.namespace('late');
    await place.apply(pod('large', { containers: [{ ...container, resources: { requests: { cpu: '1000' } } }] }));
    const isTried = async (): Promise<boolean> => {
      const { status } = await cluster.client.resource(pods).get({ namespace: 'late', name: 'large' });
      return (status?.conditions ?? []).length > 0 && (await place.report()).includes('FailedScheduling');
    };
    await until('the scheduler has tried to place the pod', isTried);
    await t.rejects(place.ready('pod/large', { timeoutMs: 500 }), {
      code: 'NOT_READY',
      message:
        /^pod\/large in namespace late is not ready after 0\.5 s: unschedulable: 0\/2 nodes are available: 2 Insuff/,
    });
    await t.rejects(place.ready('pod/other', { timeoutMs: 0 }), { message: /it does not exist/ });
    await t.rejects(place.ready('large'), { code: 'INVALID_NAME' });
    t.match(await place.report(), /Warning pod\/large FailedScheduling/);
  });

  await t.test(
    'ready() still times out when the test has replaced setTimeout and performance.now with fakes',
    async (t) => {
      const stopped = [t.capture(globalThis, 'setTimeout'), t.capture(performance, 'now', () => 0)];
      const waiting = cluster.ready('pod/never', { timeoutMs: 100 }).finally(() => {
        for (const one of stopped) one.restore();
      });
      await t.rejects(waiting, { code: 'NOT_READY' });
    },
  );

  await t.test(
    'restore() brings back objects deleted since the snapshot, and removes objects created since',
    async (t) => {
      const settings = cluster.client.resource(configMaps);
      const workloads = cluster.client.resource(deployments);
      await cluster.apply(deployment('kept', 2));
      await cluster.ready('deployment/kept');
      const before = await cluster.snapshot();
      await workloads.delete({ namespace: 'default', name: 'kept' });
      await settings.create({ apiVersion: 'v1', kind: 'ConfigMap', metadata: { namespace: 'default', name: 'new' } });
      await cluster.restore(before);
      await cluster.ready('deployment/kept');
      await t.rejects(settings.get({ namespace: 'default', name: 'new' }), { message: /not found/ });
      // Scaling the restored Deployment shows that the controllers have seen the restore too.
      await cluster.apply(deployment('kept', 3));
      await cluster.ready('deployment/kept');
      await t.rejects(cluster.restore({ id: 7 }), { message: /no snapshot 7/ });
    },
  );

  await t.test("the test cluster's API server rejects a request without credentials with 403", async (t) => {
    const secrets = `${cluster.server}/api/v1/namespaces/default/secrets`;
    const [response] = (await once(get(secrets, { rejectUnauthorized: false }), 'response')) as [IncomingMessage];
    response.resume();
    t.equal(response.statusCode, 403);
  });
});

t.test('startCluster rejects a negative number of nodes', async (t) => {
  await t.rejects(startCluster({ nodes: -1 }), { code: 'INVALID_OPTIONS' });
});
