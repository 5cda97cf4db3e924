/**
 * Tests node failover: pods leave a failed node promptly, are never evicted from a healthy node, and move back to a
 * node that has recovered.
 */
import {
  type Pod,
  deployments,
  everyNode,
  isTerminating,
  nodes,
  persistentVolumeClaims,
  persistentVolumes,
  placeOnNode,
  pods,
  jobs,
} from '@flotilla/api';
import type { Clock } from '@flotilla/base';
import t, { type Test } from 'tap';
import { createPod, mergePatch } from '@flotilla/api-client/test/support/objects';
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

/**
 * Starts a cluster with `count` nodes and a Deployment that runs one pod on each node.
 * @param wrapClock derives the controllers' clock from the cluster's manual clock
 */
async function openCluster(
  t: Test,
  count: number,
  wrapClock = (clock: Clock): Clock => clock,
): Promise<Cluster & { pass(ms: number): Promise<void> }> {
  const cluster = await startCluster({ nodes: count });
  t.teardown(() => cluster.close());
  await cluster.startControllers({
    controllers,
    clock: wrapClock(cluster.clock),
    nodeMonitorGraceSeconds: graceMs / 1000,
    podEvictionSeconds: 0,
  });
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

t.test(
  "a failed node's pods are replaced one grace period after its last heartbeat, regardless of when that heartbeat arrived",
  async (t) => {
    for (const aliveMs of [0, 3_000, 6_500]) {
      const cluster = await openCluster(t, 2);
      await cluster.pass(aliveMs);
      silence(cluster, 'n2');
      await cluster.pass(graceMs - 2 * stepMs);
      t.same(await places(cluster), ['n1', 'n2']);
      await cluster.pass(4 * stepMs);
      t.same(await places(cluster), ['n1', 'n1']);
    }
  },
);

/**
 * Makes a manual clock as imprecise as the system's clock. Each reading is a microsecond later than the previous one,
 * and a timer fires `earlyMicroseconds` before it is due.
 */
function impreciseClock(manual: Clock, earlyMicroseconds: number): Clock {
  let lastMs = 0;
  const monotonicMs = (): number => (lastMs = Math.max(lastMs + 0.001, manual.monotonicMs()));
  return {
    ...manual,
    monotonicMs,
    after: (delayMs, callback) =>
      manual.after(monotonicMs() - manual.monotonicMs() + delayMs - earlyMicroseconds / 1000, callback),
  };
}

t.test(
  "a failed node's pods are replaced promptly if its grace period ends while the controller is reconciling the node",
  async (t) => {
    for (let earlyMicroseconds = 0; earlyMicroseconds <= 30; earlyMicroseconds += 3) {
      const cluster = await openCluster(t, 2, (clock) => impreciseClock(clock, earlyMicroseconds));
      silence(cluster, 'n2');
      await cluster.pass(graceMs + 2 * stepMs);
      t.same(await places(cluster), ['n1', 'n1'], `timers fire ${earlyMicroseconds} microseconds early`);
    }
  },
);

t.test(
  'the node lifecycle controller sends only one GET per grace period for a deleted node that is still in its cache',
  async (t) => {
    const cluster = await openCluster(t, 2);
    silence(cluster, 'n2');
    let reads = 0;
    cluster.server.intercept = async ({ verb, ref }) => {
      if (verb !== 'get' || ref.resource !== 'nodes' || ref.name !== 'n2') return;
      reads++;
      // Read a Node that does not exist, so that its NotFound error makes the intercepted GET fail.
      await cluster.client.resource(nodes).get({ name: 'deleted' });
    };
    await cluster.pass(1.5 * graceMs);
    t.equal(reads, 1);
  },
);

t.test("a node's grace period is extended to the duration of its Lease", async (t) => {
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
  t.test(
    `no pod is evicted when ${silent.length} of 4 nodes stop their heartbeats one after another and later recover`,
    async (t) => {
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
    },
  );
}

t.test('the rebalance controller moves pods back to a recovered node, and evicts the newest pods', async (t) => {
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
});

t.test(
  'a StatefulSet pod on an unreachable node stays terminating and is not force-deleted, even with a grace period of 0',
  async (t) => {
    const cluster = await openCluster(t, 2);
    const owner = { apiVersion: 'apps/v1', kind: 'StatefulSet', name: 'db', uid: 'db', controller: true };
    const metadata = { namespace: 'default', name: 'db-0', ownerReferences: [owner] };
    const spec = { ...webDeployment().spec.template.spec, nodeName: 'n2', terminationGracePeriodSeconds: 0 };
    await cluster.client.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec });
    await cluster.pass(1_000);
    silence(cluster, 'n2');
    await cluster.pass(2 * graceMs);
    t.ok(isTerminating(await cluster.client.resource(pods).get(metadata)));
  },
);

for (const podReplacementPolicy of ['Failed', 'TerminatingOrFailed'])
  t.test(`a Job's pod on an unreachable node follows the replacement policy ${podReplacementPolicy}`, async (t) => {
    const cluster = await openCluster(t, 2);
    const pod = { ...webDeployment().spec.template.spec, nodeName: 'n2', restartPolicy: 'Never' };
    const at = { namespace: 'default', name: 'migrate' };
    const spec = { podReplacementPolicy, managedBy: 'example.com/other', template: { spec: pod } };
    const job = await cluster.client.resource(jobs).create({ apiVersion: 'batch/v1', kind: 'Job', metadata: at, spec });
    const owner = { apiVersion: 'batch/v1', kind: 'Job', name: at.name, uid: job.metadata.uid ?? '', controller: true };
    const metadata = { ...at, ownerReferences: [owner] };
    await cluster.client.resource(pods).create({ apiVersion: 'v1', kind: 'Pod', metadata, spec: pod });
    await cluster.pass(1_000);
    silence(cluster, 'n2');
    await cluster.pass(2 * graceMs);
    const left = (await cluster.client.resource(pods).list()).items.filter((one) => nameOf(one) === at.name);
    t.strictSame(left.map(isTerminating), podReplacementPolicy === 'Failed' ? [true] : []);
  });

t.test("a silent node keeps the pods that can run nowhere else, but a user's taint evicts them", async (t) => {
  const cluster = await openCluster(t, 2);
  const { client } = cluster;
  const [accessModes, capacity] = [['ReadWriteOnce'], { storage: '1Gi' }];
  for (const name of ['n1', 'n2'])
    await client
      .resource(nodes)
      .patch({ name }, mergePatch({ metadata: { labels: { 'kubernetes.io/hostname': name, disk: 'ssd' } } }));
  await client.resource(persistentVolumes).create({
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: { name: 'pv' },
    spec: { accessModes, capacity, local: { path: '/v' }, nodeAffinity: placeOnNode('n2').nodeAffinity },
  });
  await client.resource(persistentVolumeClaims).create({
    apiVersion: 'v1',
    kind: 'PersistentVolumeClaim',
    metadata: { namespace: 'default', name: 'data' },
    spec: { accessModes, resources: { requests: capacity }, volumeName: 'pv' },
  });
  await createPod(client, 'db', {
    nodeName: 'n2',
    volumes: [{ name: 'v', persistentVolumeClaim: { claimName: 'data' } }],
  });
  await createPod(client, 'pinned', { nodeName: 'n2', nodeSelector: { 'kubernetes.io/hostname': 'n2' } });
  await createPod(client, 'movable', { nodeName: 'n2', nodeSelector: { disk: 'ssd' } });
  const remaining = async () =>
    (await cluster.pods()).filter((pod) => pod.spec.nodeName === 'n2' && !isTerminating(pod)).map(nameOf);
  silence(cluster, 'n2');
  await cluster.pass(2 * graceMs);
  t.same(await remaining(), ['db', 'pinned']);
  const { taints = [] } = (await client.resource(nodes).get({ name: 'n2' })).spec;
  await client
    .resource(nodes)
    .patch({ name: 'n2' }, mergePatch({ spec: { taints: [...taints, { key: 'repair', effect: 'NoExecute' }] } }));
  await cluster.pass(2 * stepMs);
  t.same(await remaining(), []);
});

t.test('a pod with a single-writer claim stays on an unreachable node until the node is out of service', async (t) => {
  const cluster = await openCluster(t, 2);
  const { client } = cluster;
  const modes = {
    once: 'ReadWriteOnce',
    pod: 'ReadWriteOncePod',
    many: 'ReadWriteMany',
    read: 'ReadOnlyMany',
    'per-node': 'ReadWriteOnce',
  };
  const { labels } = placeOnNode(everyNode);
  await client.resource(persistentVolumes).create({
    apiVersion: 'v1',
    kind: 'PersistentVolume',
    metadata: { name: 'per-node', labels },
    spec: { accessModes: ['ReadWriteOnce'], capacity: { storage: '1Gi' }, hostPath: { path: '/data' } },
  });
  for (const [name, mode] of Object.entries(modes)) {
    await client.resource(persistentVolumeClaims).create({
      apiVersion: 'v1',
      kind: 'PersistentVolumeClaim',
      metadata: { namespace: 'default', name },
      spec: { accessModes: [mode], resources: { requests: { storage: '1Gi' } }, volumeName: name },
    });
    const volumes = [{ name: 'v', persistentVolumeClaim: { claimName: name } }];
    await createPod(client, name, { nodeName: 'n2', volumes });
  }
  const terminating = async () =>
    Object.fromEntries(
      (await cluster.pods()).flatMap((pod) => (pod.spec.nodeName === 'n2' ? [[nameOf(pod), isTerminating(pod)]] : [])),
    );
  silence(cluster, 'n2');
  await cluster.pass(2 * graceMs);
  t.strictSame(await terminating(), { once: false, pod: true });
  const { taints = [] } = (await client.resource(nodes).get({ name: 'n2' })).spec;
  const off = { key: 'node.kubernetes.io/out-of-service', effect: 'NoExecute' };
  await client.resource(nodes).patch({ name: 'n2' }, mergePatch({ spec: { taints: [...taints, off] } }));
  await cluster.pass(2 * stepMs);
  t.strictSame(await terminating(), { once: true, pod: true }, 'the pod garbage collector removes both');
});
