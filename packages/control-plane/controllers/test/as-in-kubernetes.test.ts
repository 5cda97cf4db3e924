/**
 * Tests details of conditions, statuses and Events that other programs rely on. The expected values are those of
 * kube-controller-manager 1.34.
 */
import {
  type KubeObject,
  deployments,
  events,
  horizontalPodAutoscalers,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  podDisruptionBudgets,
  pods,
  replicationControllers,
} from '@flotilla/api';
import type { ResourceType } from '@flotilla/api-client';
import t from 'tap';
import { type Cluster, clusterWith, webDeployment } from './support/cluster.ts';

const web = { namespace: 'default', name: 'web' };
const { template } = webDeployment().spec;
const claimSpec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } }, storageClassName: '' };

function create<T extends KubeObject>({ client }: Cluster, type: ResourceType<T>, spec: object, more = {}): Promise<T> {
  const apiVersion = type.group === '' ? type.version : `${type.group}/${type.version}`;
  const metadata = { ...(type.namespaced ? web : { name: 'web' }), ...more };
  return client.resource(type).create({ apiVersion, kind: type.kind, metadata, spec } as unknown as T);
}

t.test('a Deployment without pods yet has a Progressing condition with the reason NewReplicaSetCreated', async (t) => {
  const { client, clock } = await clusterWith(t, ['deployment-controller']);
  const { metadata } = await client.resource(deployments).create(webDeployment());
  await clock.advance(5000);
  const { status } = await client.resource(deployments).get(metadata);
  t.match(
    status?.conditions?.find(({ type }) => type === 'Progressing'),
    { status: 'True', reason: 'NewReplicaSetCreated', message: /^Created new replica set "web-\w+"$/ },
  );
});

t.test(
  'a PersistentVolumeClaim whose volume was deleted becomes Lost, and its status has no capacity or access modes',
  async (t) => {
    const cluster = await clusterWith(t, ['persistentvolume-binder-controller']);
    const { client, clock } = cluster;
    const readStatus = () =>
      clock.advance(5000).then(async () => (await client.resource(persistentVolumeClaims).get(web)).status);
    const { accessModes } = claimSpec;
    const [capacity, hostPath] = [{ storage: '1Gi' }, { path: '/data' }];
    await create(cluster, persistentVolumes, { accessModes, capacity, hostPath });
    await create(cluster, persistentVolumeClaims, claimSpec);
    t.same(await readStatus(), { phase: 'Bound', accessModes, capacity });
    await client.resource(persistentVolumes).delete({ name: 'web' });
    t.same(await readStatus(), { phase: 'Lost' });
  },
);

t.test('taint eviction sets observedGeneration in the DisruptionTarget condition of the evicted pod', async (t) => {
  const cluster = await clusterWith(t, ['taint-eviction-controller']);
  await create(cluster, nodes, { taints: [{ key: 'off', effect: 'NoExecute' }] });
  await create(cluster, pods, { ...template.spec, nodeName: 'web' }, { finalizers: ['example.com/hold'] });
  await cluster.clock.advance(5000);
  const { status } = await cluster.client.resource(pods).get(web);
  t.hasStrict(status?.conditions?.at(-1), { type: 'DisruptionTarget', observedGeneration: 1 });
});

t.test(
  'a node that never posted its status gets NodeStatusNeverUpdated conditions with its creation time as the last heartbeat',
  async (t) => {
    const cluster = await clusterWith(t, ['node-lifecycle-controller']);
    const { metadata } = await create(cluster, nodes, {});
    await cluster.clock.advance(120_000);
    const { status } = await cluster.client.resource(nodes).get(metadata);
    t.same(
      status?.conditions?.map(({ reason, lastHeartbeatTime }) => [reason, lastHeartbeatTime]),
      Array.from({ length: 4 }, () => ['NodeStatusNeverUpdated', metadata.creationTimestamp]),
    );
  },
);

t.test('controllers record Events with the same source component as in Kubernetes', async (t) => {
  const controllers = [
    'persistentvolume-binder',
    'horizontal-pod-autoscaler-controller',
    'replicationcontroller',
    'disruption',
  ];
  const cluster = await clusterWith(t, controllers);
  const scaleTargetRef = { apiVersion: 'apps/v1', kind: 'Deployment', name: 'absent' };
  await create(cluster, persistentVolumeClaims, claimSpec);
  await create(cluster, horizontalPodAutoscalers, { scaleTargetRef, maxReplicas: 2 });
  await create(cluster, replicationControllers, { template });
  await create(cluster, podDisruptionBudgets, { minAvailable: 1, selector: { matchLabels: { app: 'absent' } } });
  await cluster.clock.advance(20_000);
  const { items } = await cluster.client.resource(events).list();
  t.same(Object.fromEntries(items.map(({ involvedObject, source }) => [involvedObject.kind, source?.component])), {
    PersistentVolumeClaim: 'persistentvolume-controller',
    HorizontalPodAutoscaler: 'horizontal-pod-autoscaler',
    ReplicationController: 'replication-controller',
    PodDisruptionBudget: 'controllermanager',
  });
});
