/** Tests when the rebalance controller moves a pod, and when it must not. */
import { ApiError, type Pod, deployments, encodeDockerOptions, nodes, replicaSets } from '@flotilla/api';
import { apiUnreachable } from '@flotilla/api-client';
import { mergePatch } from '@flotilla/api-client/test/support/objects';
import { OperatingError } from '@flotilla/base';
import t, { type Test } from 'tap';
import { isMovable } from '../../dist/rebalance/candidates.js';
import { startCluster, webDeployment } from '../support/cluster.ts';
import { readEvents } from '../support/events.ts';

const web = { namespace: 'default', name: 'web' };
const refusalWith = (code: number) =>
  new ApiError({ apiVersion: 'v1', kind: 'Status', metadata: {}, status: 'Failure', message: 'no', code });

/** Starts nodes, of which the first runs all three pods of each Deployment. */
async function openCrowded(t: Test, { names = ['web'], controllers = ['rebalance-controller'], nodeCount = 3 } = {}) {
  const cluster = await startCluster({ nodes: nodeCount });
  t.teardown(() => cluster.close());
  const startLeader = () =>
    cluster.startControllers({
      controllers: ['deployment', 'replicaset', ...controllers],
      leaderElection: { ttlSeconds: 1_000_000 },
    });
  const leader = await startLeader();
  cluster.kubelet.heartbeats = (name) => name === 'n1';
  for (const name of names)
    await cluster.client.resource(deployments).create({ ...webDeployment(), metadata: { ...web, name } });
  await cluster.run(500);
  cluster.kubelet.heartbeats = () => true;
  const originals = new Set((await cluster.pods()).map(({ metadata }) => metadata.name));
  const isOriginal = ({ metadata }: Pod): boolean => originals.has(metadata.name);
  /** Lets time pass, and returns how many of the original pods are gone. */
  const movedAfter = async (seconds: number): Promise<number> => {
    await cluster.run(seconds * 1000, 2_000);
    return originals.size - (await cluster.pods()).filter(isOriginal).length;
  };
  return { ...cluster, isOriginal, movedAfter, replaceLeader: () => leader.close().then(startLeader) };
}

t.test('pods move 15 s after the last node is uncordoned, and Events say why', async (t) => {
  const cluster = await openCrowded(t);
  const cordon = (unschedulable: boolean) =>
    cluster.client.resource(nodes).patch({ name: 'n3' }, mergePatch({ spec: { unschedulable } }));
  await cordon(true);
  t.equal(await cluster.movedAfter(30), 0);
  await cordon(false);
  t.equal(await cluster.movedAfter(14), 0);
  t.equal(await cluster.movedAfter(30), 2);
  t.same((await cluster.pods()).map(({ spec }) => spec.nodeName ?? '').sort(), ['n1', 'n2', 'n3']);
  t.match(
    (await readEvents(cluster, 'Rebalanced')).join('\n'),
    /ReplicaSet \S+ Evicted web-\S+ to spread the replicas: n1 had 3 of them, and n2 had 0/,
  );
});

t.test('no pod moves while any node is not Ready, or shortly afterwards', async (t) => {
  const { client, kubelet, movedAfter } = await openCrowded(t);
  kubelet.heartbeats = (name) => name !== 'n3';
  const status = { conditions: [{ type: 'Ready', status: 'False' }] };
  await client.resource(nodes).patch({ name: 'n3' }, mergePatch({ status }), { subresource: 'status' });
  t.equal(await movedAfter(30), 0);
  kubelet.heartbeats = () => true;
  t.equal(await movedAfter(14), 0);
  t.equal(await movedAfter(20), 2);
});

t.test('the default controllers move no pod', async (t) => {
  t.equal(await (await openCrowded(t, { controllers: ['*'] })).movedAfter(24), 0);
});

for (const answer of ['arrives', 'is lost']) {
  t.test(`no second pod moves until the replacement is available, if the eviction's response ${answer}`, async (t) => {
    const { kubelet, server, isOriginal, movedAfter } = await openCrowded(t, { names: ['web', 'api'] });
    kubelet.ready = isOriginal;
    server.interceptAnswer = ({ ref }) => {
      if (answer === 'is lost' && ref.subresource === 'eviction') throw new OperatingError(apiUnreachable, 'lost');
    };
    t.equal(await movedAfter(50), 1);
    kubelet.ready = () => true;
    t.ok((await movedAfter(10)) > 1);
  });
}

t.test('an Event warns that rebalancing has waited ten minutes for a replacement', async (t) => {
  const cluster = await openCrowded(t, { names: ['web', 'api'] });
  cluster.kubelet.ready = cluster.isOriginal;
  await cluster.run(600_000, 60_000);
  t.same(await readEvents(cluster, 'RebalanceStalled'), []);
  await cluster.run(60_000, 60_000);
  t.equal((await readEvents(cluster, 'RebalanceStalled')).length, 1);
  t.equal(await cluster.movedAfter(2), 1);
});

t.test('no pod moves while another replica is unready', async (t) => {
  const { kubelet, pods, movedAfter } = await openCrowded(t);
  const [unready] = await pods();
  kubelet.ready = ({ metadata }) => metadata.name !== unready?.metadata.name;
  t.equal(await movedAfter(30), 0);
});

t.test('no pod moves during a rollout', async (t) => {
  const { client, kubelet, isOriginal, movedAfter } = await openCrowded(t);
  kubelet.ready = isOriginal;
  await client.resource(deployments).patch(web, mergePatch({ spec: webDeployment({}, 'web:2').spec }));
  t.equal(await movedAfter(30), 0);
});

for (const [refusal, subresource, code] of [
  ['its disruption budget refuses the eviction', 'eviction', 429],
  ['admission would reject its replacement', undefined, 403],
] as const) {
  t.test(`a pod stays for as long as ${refusal}`, async (t) => {
    const { server, movedAfter } = await openCrowded(t);
    server.intercept = ({ verb, ref }) => {
      if (verb === 'create' && ref.resource === 'pods' && ref.subresource === subresource) throw refusalWith(code);
    };
    t.equal(await movedAfter(30), 0);
    server.intercept = () => undefined;
    t.equal(await movedAfter(70), 2);
  });
}

t.test('refused evictions of many ReplicaSets do not keep a later one from moving', async (t) => {
  const { server, movedAfter } = await openCrowded(t, { names: ['a', 'b', 'c', 'd', 'e', 'z'] });
  // This is the response for a pod that two PodDisruptionBudgets select.
  server.intercept = ({ ref }) => {
    if (ref.subresource === 'eviction' && !ref.name?.startsWith('z-')) throw refusalWith(500);
  };
  t.ok((await movedAfter(130)) > 0);
});

t.test('a pod stays if its replacement would wait for a scheduling gate', async (t) => {
  const { client, replicaSets: listSets, movedAfter } = await openCrowded(t);
  await client.resource(deployments).patch(web, mergePatch({ spec: { paused: true } }));
  const gated = mergePatch({ spec: { template: { spec: { schedulingGates: [{ name: 'queue' }] } } } });
  for (const { metadata } of await listSets()) await client.resource(replicaSets).patch(metadata, gated);
  t.equal(await movedAfter(30), 0);
});

t.test('no pod moves to a node for an hour after its pressure has ended', async (t) => {
  const cluster = await openCrowded(t);
  for (const taints of [[{ key: 'node.kubernetes.io/disk-pressure', effect: 'NoSchedule' }], []]) {
    for (const name of ['n2', 'n3'])
      await cluster.client.resource(nodes).patch({ name }, mergePatch({ spec: { taints } }));
    t.equal(await cluster.movedAfter(30), 0);
  }
  await cluster.run(3_500_000, 100_000);
  t.equal(await cluster.movedAfter(2), 0);
  t.equal(await cluster.movedAfter(160), 2);
});

t.test('a new leader moves no pod to a node on which a replacement has not become ready', async (t) => {
  const { kubelet, isOriginal, movedAfter, replaceLeader } = await openCrowded(t, {
    names: ['web', 'api'],
    nodeCount: 2,
  });
  kubelet.ready = isOriginal;
  t.equal(await movedAfter(30), 1);
  await replaceLeader();
  t.equal(await movedAfter(30), 1);
  kubelet.ready = () => true;
  t.ok((await movedAfter(10)) > 1);
});

t.test('a move that does not improve the spread is the last', async (t) => {
  const cluster = await openCrowded(t);
  cluster.kubelet.heartbeats = (name) => name === 'n1';
  await cluster.movedAfter(120);
  t.equal((await readEvents(cluster, 'Rebalanced')).filter((event) => event.startsWith('Pod')).length, 1);
  t.equal((await readEvents(cluster, 'RebalanceStopped')).length, 1);
});

t.test('a pod with data on its node, or one that is not safe to evict, is not movable', async (t) => {
  const moves = (spec: object, annotations = {}): boolean =>
    isMovable({
      apiVersion: 'v1',
      kind: 'Pod',
      metadata: { name: 'a', annotations },
      spec: { containers: [], ...spec },
    });
  for (const type of ['configMap', 'secret', 'projected']) t.ok(moves({ volumes: [{ [type]: {} }] }), type);
  for (const type of ['persistentVolumeClaim', 'ephemeral', 'emptyDir', 'hostPath', 'csi'])
    t.notOk(moves({ volumes: [{ secret: {} }, { [type]: {} }] }), type);
  t.notOk(moves({ containers: [{ imagePullPolicy: 'Never' }] }));
  t.notOk(moves({}, encodeDockerOptions({ replica: { id: 'one', service: 'web' } })));
  t.notOk(moves({}, { 'cluster-autoscaler.kubernetes.io/safe-to-evict': 'false' }));
});
