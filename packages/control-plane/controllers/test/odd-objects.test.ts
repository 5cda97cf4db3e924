/**
 * Tests the controllers with valid but unusual objects, and with outside changes to the objects that they manage.
 * Nothing may be lost, duplicated or stuck.
 */
import {
  type Kind,
  type KubeObject,
  configMaps,
  controllerReference,
  daemonSets,
  groupDiscoveryList,
  jobs,
  persistentVolumeClaims,
  persistentVolumes,
  pods,
  secrets,
  statefulSets,
  unknownResource,
} from '@flotilla/api';
import { type Transport, clientOver } from '@flotilla/api-client';
import { createManualClock, createTaskGroup } from '@flotilla/base';
import t from 'tap';
import type { Caches } from '../dist/caches/caches.js';
import { createEveryResource } from '../dist/caches/every-resource.js';
import { type Cluster, clusterWith, startCluster } from './support/cluster.ts';

const at = (name: string) => ({ name, namespace: 'default' });
const merge = (body: object) => ({ type: 'application/merge-patch+json', body }) as const;
const labels = { app: 'web' };
const template = (image = 'web', more = {}) => ({
  metadata: { labels },
  spec: { containers: [{ name: 'main', image }], ...more },
});
const workload = { selector: { matchLabels: labels }, template: template() };
const once = template('web', { restartPolicy: 'Never' });
const storage = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };

function make<T extends KubeObject>(
  { client }: Cluster,
  type: Kind<T>,
  metadata: object,
  more: object = {},
): Promise<T> {
  return client.resource(type).create({ apiVersion: type.apiVersion, kind: type.kind, metadata, ...more } as T);
}

t.test(
  "the garbage collector keeps the dependents of an existing owner when the owner's resource moves to another API version",
  async (t) => {
    const cluster = await startCluster({ nodes: 0 });
    t.teardown(() => cluster.close());
    // The fake Widget resource is served in only one API version at a time, and its objects are stored as Secrets.
    let version = 'v1alpha1';
    const { transport } = cluster.client;
    const kept = (ref: Parameters<Transport['get']>[0]): typeof ref => {
      if (ref.group !== 'example.com') return ref;
      if (ref.version !== version) throw unknownResource();
      return { ...ref, group: '', version: 'v1', resource: 'secrets' };
    };
    const resources = [
      {
        resource: 'widgets',
        responseKind: { kind: 'Widget' },
        scope: 'Namespaced',
        verbs: ['get', 'list', 'watch', 'delete'],
      },
    ];
    const withWidgets: Transport = {
      ...transport,
      discover: async (...asked) => [
        ...(await transport.discover(...asked)),
        {
          kind: 'APIGroupDiscoveryList',
          items: [{ metadata: { name: 'example.com' }, versions: [{ version, freshness: 'Current', resources }] }],
        },
      ],
      get: async (ref, ...more) => transport.get(kept(ref), ...more),
      list: async (ref, ...more) => transport.list(kept(ref), ...more),
      async *watch(ref, ...more) {
        for await (const event of transport.watch(kept(ref), ...more)) if (kept(ref)) yield event;
      },
    };
    const client = clientOver(withWidgets, { fieldManager: 'test', fence: undefined });
    await cluster.startControllers({ controllers: ['garbage-collector-controller'], client });
    const makeFamily = async (name: string): Promise<void> => {
      const { uid } = (await make(cluster, secrets, at(name))).metadata;
      const ownerReferences = [{ apiVersion: `example.com/${version}`, kind: 'Widget', name, uid }];
      await make(cluster, configMaps, { ...at(name), ownerReferences });
    };
    const children = async () =>
      (await cluster.client.resource(configMaps).list()).items.map(({ metadata }) => metadata.name);
    await makeFamily('early');
    await cluster.run(2000, 500);
    version = 'v1';
    await makeFamily('owner');
    await cluster.client.resource(secrets).delete(at('early'));
    await cluster.run(60_000, 1000);
    t.strictSame(await children(), ['owner'], 'those of an owner that ended during the move go');
    await cluster.client.resource(secrets).delete(at('owner'));
    await cluster.run(3000, 500);
    t.strictSame(await children(), [], 'and they go with it');
  },
);

t.test(
  'a controller that watches all resource types cleans up its handler for a type once that type disappears from discovery',
  async (t) => {
    const [cluster, clock, tasks] = [await startCluster({ nodes: 0 }), createManualClock(), createTaskGroup()];
    t.teardown(async () => {
      await tasks.close();
      await cluster.close();
    });
    let served = [configMaps, secrets];
    const discover = () => Promise.resolve([groupDiscoveryList(served, 'core')]);
    const client = clientOver({ ...cluster.client.transport, discover }, { fieldManager: 'test', fence: undefined });
    const everyResource = createEveryResource(client, { clock, shared: { caches: {} as Caches, has: () => false } });
    const cleanedUp: string[] = [];
    const stop = everyResource.onServed(
      ({ type }) =>
        () =>
          void cleanedUp.push(type.plural),
    );
    everyResource.start(tasks);
    await everyResource.waitForRevision(0, tasks.signal);
    served = [configMaps];
    await clock.advance(61_000);
    t.strictSame(cleanedUp, ['secrets']);
    stop();
    t.strictSame(cleanedUp, ['secrets', 'configmaps']);
  },
);

t.test(
  'a Job with podReplacementPolicy Failed still fails at its deadline if its pod was never scheduled',
  async (t) => {
    const cluster = await clusterWith(t, ['job-controller', 'pod-garbage-collector-controller']);
    const spec = { activeDeadlineSeconds: 30, podReplacementPolicy: 'Failed', template: once };
    await make(cluster, jobs, at('late'), { spec });
    await cluster.run(60_000, 5000);
    t.strictSame(await cluster.pods(), []);
    t.match((await cluster.client.resource(jobs).get(at('late'))).status?.conditions?.at(-1), { type: 'Failed' });
  },
);

t.test(
  'the Job and StatefulSet controllers handle two billion desired pods without building them all up front',
  async (t) => {
    const cluster = await clusterWith(t, ['job-controller', 'statefulset-controller']);
    let tries = 0;
    cluster.server.intercept = ({ verb, ref }) => {
      if (verb !== 'create' || ref.resource !== 'pods') return;
      tries++;
      throw unknownResource();
    };
    await make(cluster, jobs, at('wide'), { spec: { parallelism: 2e9, template: once } });
    await make(cluster, statefulSets, at('long'), {
      spec: { ...workload, replicas: 2e9, podManagementPolicy: 'Parallel' },
    });
    await cluster.run(100);
    t.ok(tries >= 2);
  },
);

t.test('a DaemonSet update creates the new pod only after the old pod is gone from the node', async (t) => {
  const cluster = await clusterWith(t, ['daemonset-controller'], { nodes: 1 });
  const images = async () => (await cluster.pods()).map(({ spec }) => spec.containers[0]?.image);
  await make(cluster, daemonSets, at('agent'), { spec: workload });
  await cluster.run(3000, 500);
  await cluster.client.resource(daemonSets).patch(at('agent'), merge({ spec: { template: template('new') } }));
  // Advance only the clock, without running the fake kubelet, so that the old pod stays terminating.
  await cluster.clock.advance(5000);
  t.strictSame(await images(), ['web']);
  await cluster.run(3000, 500);
  t.strictSame(await images(), ['new']);
});

t.test(
  'a StatefulSet adopts neither a matching pod with a non-ordinal name nor a PVC that another object controls',
  async (t) => {
    const cluster = await clusterWith(t, ['statefulset-controller'], { nodes: 1 });
    await make(cluster, pods, { ...at('backup'), labels }, { spec: template().spec });
    const ownerReferences = [controllerReference(await make(cluster, configMaps, at('operator')))];
    await make(cluster, persistentVolumeClaims, { ...at('data-db-0'), ownerReferences }, { spec: storage });
    const claims = {
      persistentVolumeClaimRetentionPolicy: { whenDeleted: 'Delete' },
      volumeClaimTemplates: [{ metadata: { name: 'data' }, spec: storage }],
    };
    await make(cluster, statefulSets, at('db'), { spec: { ...workload, ...claims, replicas: 2 } });
    await cluster.run(5000, 500);
    const owners = (await cluster.pods()).map(({ metadata }) => [metadata.name, metadata.ownerReferences?.[0]?.name]);
    t.strictSame(Object.fromEntries(owners), { backup: undefined, 'db-0': 'db', 'db-1': 'db' });
    const claim = await cluster.client.resource(persistentVolumeClaims).get(at('data-db-0'));
    t.same(claim.metadata.ownerReferences, ownerReferences);
  },
);

t.test(
  'a bound PVC keeps its volume and capacity when the PV is edited, and a PVC that names a mismatched PV stays Pending',
  async (t) => {
    const cluster = await clusterWith(t, ['persistentvolume-binder-controller']);
    const spec = { accessModes: storage.accessModes, capacity: { storage: '1Gi' }, hostPath: { path: '/data' } };
    await make(cluster, persistentVolumes, { name: 'one' }, { spec });
    await make(cluster, persistentVolumeClaims, at('mine'), { spec: storage });
    await cluster.run(1000, 500);
    await cluster.client
      .resource(persistentVolumes)
      .patch({ name: 'one' }, merge({ spec: { claimRef: null, capacity: { storage: '2Gi' } } }));
    await cluster.run(1000, 500);
    await make(cluster, persistentVolumes, { name: 'gold' }, { spec: { ...spec, storageClassName: 'gold' } });
    await make(cluster, persistentVolumeClaims, at('named'), { spec: { ...storage, volumeName: 'gold' } });
    await make(cluster, persistentVolumeClaims, at('other'), { spec: storage });
    await cluster.run(1000, 500);
    const { items } = await cluster.client.resource(persistentVolumeClaims).list();
    t.strictSame(
      items.map(({ metadata, status }) => [metadata.name, status?.phase, status?.capacity?.['storage']]),
      [
        ['mine', 'Bound', '1Gi'],
        ['named', 'Pending', undefined],
        ['other', 'Pending', undefined],
      ],
    );
  },
);
