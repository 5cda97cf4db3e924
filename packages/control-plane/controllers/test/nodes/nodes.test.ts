/** Tests the node lifecycle, taint eviction and pod garbage collector controllers. */
import { deployments, isTerminating, nodes, pods, services } from '@flotilla/api';
import t from 'tap';
import { evictionRate } from '../../dist/node-lifecycle/zones.js';
import { type Cluster, clusterWith, startCluster, webDeployment } from '../support/cluster.ts';

const settings = { nodeMonitorGraceSeconds: 4, podEvictionSeconds: 6 };

async function nodeState(
  cluster: Cluster,
  name: string,
): Promise<{ readonly ready: string; readonly taints: string[] }> {
  const { spec, status } = await cluster.client.resource(nodes).get({ name });
  const ready = status?.conditions?.find(({ type }) => type === 'Ready')?.status ?? '';
  return { ready, taints: (spec.taints ?? []).map(({ key, effect }) => `${key}:${effect}`) };
}

async function podsOn(cluster: Cluster, node: string): Promise<number> {
  return (await cluster.pods()).filter(({ spec }) => spec.nodeName === node).length;
}

t.test(
  'a node without heartbeats is tainted, its pods are marked not ready and evicted, and it is untainted when it recovers',
  async (t) => {
    const cluster = await startCluster({ nodes: 3 });
    await cluster.startControllers(settings);
    await cluster.client.resource(deployments).create(webDeployment({ replicas: 6 }));
    await cluster.run(8000);
    t.equal(await podsOn(cluster, 'n3'), 2);
    t.same(await nodeState(cluster, 'n3'), { ready: 'True', taints: [] });

    cluster.kubelet.heartbeats = (name) => name !== 'n3';
    await cluster.run(6000);
    const unreachable = 'node.kubernetes.io/unreachable';
    t.same(await nodeState(cluster, 'n3'), {
      ready: 'Unknown',
      taints: [`${unreachable}:NoSchedule`, `${unreachable}:NoExecute`],
    });
    const onDead = (await cluster.pods()).filter(({ spec }) => spec.nodeName === 'n3');
    t.equal(onDead.length, 2, 'they are still there');
    for (const { status } of onDead)
      t.match(
        status?.conditions?.find(({ type }) => type === 'Ready'),
        { status: 'False' },
      );

    await cluster.run(8000);
    t.equal(await podsOn(cluster, 'n3'), 0, 'removed by force: nobody there could confirm');
    t.equal((await cluster.pods()).length, 6);
    t.same(await nodeState(cluster, 'n1'), { ready: 'True', taints: [] });

    cluster.kubelet.heartbeats = () => true;
    await cluster.run(2000);
    t.same(await nodeState(cluster, 'n3'), { ready: 'True', taints: [] });
    await cluster.close();
  },
);

t.test('a pod that tolerates the unreachable taint indefinitely is not evicted from an unreachable node', async (t) => {
  const cluster = await startCluster();
  await cluster.startControllers(settings);
  const { template } = webDeployment().spec;
  const tolerations = [{ key: 'node.kubernetes.io/unreachable', operator: 'Exists', effect: 'NoExecute' }];
  const patient = { ...template.spec, tolerations, nodeName: 'n2' };
  const metadata = { name: 'patient', namespace: 'default' };
  await cluster.client.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec: patient });
  cluster.kubelet.heartbeats = (name) => name !== 'n2';
  await cluster.run(20_000);
  t.equal(await podsOn(cluster, 'n2'), 1);
  await cluster.close();
});

t.test("a user's NoExecute taint evicts each pod after that pod's tolerationSeconds", async (t) => {
  const cluster = await startCluster();
  await cluster.startControllers();
  const { spec } = webDeployment().spec.template;
  const at = (name: string) => ({ name, namespace: 'default' });
  const pod = (name: string, tolerations: object[]) =>
    cluster.client.resource(pods).create({
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: at(name),
      spec: { ...spec, nodeName: 'n2', tolerations } as typeof spec,
    });
  await pod('intolerant', []);
  await pod('patient', [{ key: 'maintenance', operator: 'Exists', effect: 'NoExecute', tolerationSeconds: 60 }]);
  await cluster.run(1000);
  const taints = [{ key: 'maintenance', value: 'soon', effect: 'NoExecute' }];
  const patch = { type: 'application/merge-patch+json', body: { spec: { taints } } } as const;
  await cluster.client.resource(nodes).patch({ name: 'n2' }, patch);
  await cluster.run(58_000);
  t.same(
    (await cluster.pods()).map(({ metadata }) => metadata.name),
    ['patient'],
  );
  await cluster.run(4000);
  t.same(await cluster.pods(), []);
  await cluster.close();
});

t.test(
  'tolerationSeconds is counted separately for each user-added taint, from the time that taint was added',
  async (t) => {
    const cluster = await clusterWith(t, ['taint-eviction-controller'], { nodes: 1 });
    const { client, clock } = cluster;
    const effect = 'NoExecute';
    const tolerations = [
      { key: 'forever', operator: 'Exists', effect },
      { key: 'long', operator: 'Exists', effect, tolerationSeconds: 3600 },
      { key: 'short', operator: 'Exists', effect, tolerationSeconds: 60 },
    ];
    const spec = { ...webDeployment().spec.template.spec, nodeName: 'n1', tolerations };
    await client
      .resource(pods)
      .create({ apiVersion: 'v1', kind: 'Pod', metadata: { name: 'a', namespace: 'default' }, spec });
    const staysWith = async (keys: readonly string[], seconds: number): Promise<boolean> => {
      const body = { spec: { taints: keys.map((key) => ({ key, effect })) } };
      await client.resource(nodes).patch({ name: 'n1' }, { type: 'application/merge-patch+json', body });
      await clock.advance(seconds * 1000);
      return !(await cluster.pods()).every(isTerminating);
    };
    t.ok(await staysWith(['forever', 'long'], 100));
    t.ok(await staysWith(['forever', 'long', 'short'], 50), 'the time of an earlier taint does not count');
    t.ok(await staysWith(['forever'], 100));
    t.ok(await staysWith(['forever', 'short'], 50), 'a taint that comes again begins anew');
    t.notOk(await staysWith(['forever', 'short'], 11));
  },
);

t.test(
  'evictionRate slows or stops evictions when most of a zone is not ready, but not when the whole zone is down',
  (t) => {
    const rates = [
      { ready: 9, notReady: 1, rate: 0.1 },
      { ready: 1, notReady: 2, rate: 0.1 },
      { ready: 3, notReady: 7, rate: 0 },
      { ready: 30, notReady: 70, rate: 0.01 },
      { ready: 0, notReady: 70, rate: 0.1 },
    ];
    for (const { rate, ...health } of rates) t.equal(evictionRate(health), rate, JSON.stringify(health));
    t.end();
  },
);

t.test('no pods are evicted when all nodes stop sending heartbeats', async (t) => {
  const cluster = await startCluster();
  await cluster.startControllers(settings);
  await cluster.client.resource(deployments).create(webDeployment());
  await cluster.run(3000);
  cluster.kubelet.heartbeats = () => false;
  await cluster.run(20_000);
  t.equal((await cluster.pods()).length, 3);
  t.equal((await nodeState(cluster, 'n1')).ready, 'Unknown');
  await cluster.close();
});

t.test(
  'the pod garbage collector deletes a pod bound to a nonexistent node only after the quarantine period',
  async (t) => {
    const cluster = await startCluster({ nodes: 2 });
    await cluster.startControllers();
    await cluster.client.resource(services).list();
    await cluster.client.resource(deployments).create(webDeployment({ replicas: 2 }));
    await cluster.run(3000);
    const { spec } = webDeployment().spec.template;
    const metadata = { name: 'lost', namespace: 'default' };
    await cluster.client
      .resource(pods)
      .create({ apiVersion: 'v1', kind: 'Pod', metadata, spec: { ...spec, nodeName: 'n9' } });
    await cluster.run(20_000);
    t.equal(await podsOn(cluster, 'n9'), 1);
    await cluster.run(50_000);
    t.equal(await podsOn(cluster, 'n9'), 0);
    t.equal((await cluster.pods()).length, 2);
    await cluster.close();
  },
);

t.test(
  'the pod garbage collector deletes all finished pods above the threshold in one sweep, oldest first',
  async (t) => {
    const cluster = await startCluster({ nodes: 0 });
    t.teardown(() => cluster.close());
    const resource = cluster.client.resource(pods);
    const { spec } = webDeployment().spec.template;
    const finish = async (name: string): Promise<void> => {
      const pod = await resource.create({
        apiVersion: 'v1',
        kind: 'Pod',
        metadata: { name, namespace: 'default' },
        spec,
      });
      await resource.updateStatus({ ...pod, status: { phase: 'Succeeded' } });
    };
    for (let i = 0; i < 120; i++) await finish(`old-${i}`);
    await cluster.clock.advance(1000);
    await finish('new');
    await cluster.startControllers({ controllers: ['pod-garbage-collector-controller'], terminatedPodThreshold: 1 });
    await cluster.clock.advance(100);
    t.same(
      (await cluster.pods()).map(({ metadata }) => metadata.name),
      ['new'],
    );
  },
);
