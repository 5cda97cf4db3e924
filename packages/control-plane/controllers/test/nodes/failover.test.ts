/** A dead machine's pods move soon, a live one's never, and work returns to a machine that is back. */
import { type Pod, deployments, isTerminating, nodes, pods } from '@flotilla/api';
import t, { type Test } from 'tap';
import { type Cluster, startCluster, webDeployment } from '../support/cluster.ts';

const graceMs = 9_000;
const stepMs = 500;
const controllers = [
  'deployment-controller',
  'replicaset-controller',
  'node-lifecycle-controller',
  'taint-eviction-controller',
  'rebalance-controller',
];

/** Each node runs one pod. */
async function openCluster(t: Test, count: number): Promise<Cluster & { pass(ms: number): Promise<void> }> {
  const cluster = await startCluster({ nodes: count });
  t.teardown(() => cluster.close());
  await cluster.startControllers({ controllers, nodeMonitorGraceSeconds: graceMs / 1000, podEvictionSeconds: 0 });
  await cluster.client.resource(deployments).create(webDeployment({ replicas: count }));
  const pass = (ms: number): Promise<void> => cluster.run(ms, stepMs);
  await pass(3_000);
  return { ...cluster, pass };
}

function silence(cluster: Cluster, ...names: readonly string[]): void {
  cluster.kubelet.heartbeats = (name) => !names.includes(name);
}

const nameOf = ({ metadata }: Pod): string => metadata.name;
const places = async (cluster: Cluster) => (await cluster.pods()).map(({ spec }) => spec.nodeName ?? '').sort();

t.test('pods move one grace period after the last heartbeat, whenever that came', async (t) => {
  for (const aliveMs of [0, 3_000, 6_500]) {
    const cluster = await openCluster(t, 2);
    await cluster.pass(aliveMs);
    silence(cluster, 'n2');
    await cluster.pass(graceMs - 2 * stepMs);
    t.same(await places(cluster), ['n1', 'n2']);
    await cluster.pass(4 * stepMs);
    t.same(await places(cluster), ['n1', 'n1']);
  }
});

t.test("a node's grace period is as long as its own Lease", async (t) => {
  const cluster = await openCluster(t, 2);
  cluster.kubelet.leaseSeconds = (name) => (name === 'n2' ? 40 : 4);
  await cluster.pass(stepMs);
  silence(cluster, 'n2');
  await cluster.pass(38_000);
  t.same(await places(cluster), ['n1', 'n2']);
  await cluster.pass(4_000);
  t.same(await places(cluster), ['n1', 'n1']);
});

for (const silent of [
  ['n2', 'n3', 'n4'],
  ['n1', 'n2', 'n3', 'n4'],
]) {
  t.test(`no pod moves when ${silent.length} of 4 nodes fall silent, and return, one after the other`, async (t) => {
    const cluster = await openCluster(t, 4);
    const before = (await cluster.pods()).map(nameOf);
    for (const count of silent.keys()) {
      silence(cluster, ...silent.slice(0, count + 1));
      await cluster.pass(1_000);
    }
    await cluster.pass(3 * graceMs);
    for (const count of silent.keys()) {
      silence(cluster, ...silent.slice(count + 1));
      await cluster.pass(2_500);
    }
    await cluster.pass(3 * graceMs);
    t.same((await cluster.pods()).map(nameOf), before);
  });
}

t.test('a node that is back gets its share again, and only replacements move', async (t) => {
  const cluster = await openCluster(t, 3);
  await cluster.pass(10_000);
  const originals = (await cluster.pods()).filter(({ spec }) => spec.nodeName !== 'n3').map(nameOf);
  silence(cluster, 'n3');
  await cluster.pass(2 * graceMs);
  silence(cluster);
  await cluster.pass(10_000);
  t.same(await places(cluster), ['n1', 'n1', 'n2'], 'it must be Ready for a while');
  await cluster.pass(15_000);
  t.same(await places(cluster), ['n1', 'n2', 'n3']);
  t.same((await cluster.pods()).filter(({ spec }) => spec.nodeName !== 'n3').map(nameOf), originals);
  t.same((await cluster.client.resource(nodes).get({ name: 'n3' })).metadata.annotations ?? {}, {});
});

t.test("a StatefulSet's pod on a silent node keeps its name, also if it has no grace period", async (t) => {
  const cluster = await openCluster(t, 2);
  const owner = { apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'db', uid: 'db', controller: true };
  const metadata = { namespace: 'default', name: 'db-0', ownerReferences: [owner] };
  const spec = { ...webDeployment().spec.template.spec, nodeName: 'n2', terminationGracePeriodSeconds: 0 };
  await cluster.client.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec });
  await cluster.pass(1_000);
  silence(cluster, 'n2');
  await cluster.pass(2 * graceMs);
  t.ok(isTerminating(await cluster.client.resource(pods).get(metadata)));
});
