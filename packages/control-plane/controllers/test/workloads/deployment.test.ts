/** Tests the Deployment controller: rollouts, rollbacks, pausing, proportional scaling and the revision history. */
import { type Deployment, deployments, pods, replicaSets } from '@flotilla/api';
import { isConflict } from '@flotilla/api-client';
import t from 'tap';
import { type Cluster, clusterWith, startCluster, webDeployment } from '../support/cluster.ts';

async function change(cluster: Cluster, edit: (deployment: Deployment) => Deployment): Promise<void> {
  for (;;) {
    try {
      await cluster.client.resource(deployments).update(edit(await cluster.deployment()));
      return;
    } catch (error) {
      if (!isConflict(error)) throw error;
    }
  }
}

function withImage(deployment: Deployment, image: string): Deployment {
  return { ...deployment, spec: { ...deployment.spec, template: webDeployment({}, image).spec.template } };
}

function withSpec(deployment: Deployment, spec: Partial<Deployment['spec']>): Deployment {
  return { ...deployment, spec: { ...deployment.spec, ...spec } };
}

/** Returns the desired replica count of every ReplicaSet, keyed by its revision. */
async function sizes(cluster: Cluster): Promise<Record<string, number>> {
  const rows = (await cluster.replicaSets()).map(({ metadata, spec }) => [
    metadata.annotations?.['deployment.kubernetes.io/revision'] ?? '?',
    spec.replicas ?? 1,
  ]);
  return Object.fromEntries(rows) as Record<string, number>;
}

t.test('a new Deployment gets its pods, and its status reports that the rollout is complete', async (t) => {
  const cluster = await startCluster();
  await cluster.startControllers();
  await cluster.client.resource(deployments).create(webDeployment());
  await cluster.run(3000);
  const { metadata, status } = await cluster.deployment();
  t.match(status, { replicas: 3, readyReplicas: 3, availableReplicas: 3, updatedReplicas: 3 });
  t.equal(status?.unavailableReplicas, undefined, 'a count of 0 is left out, as in Kubernetes');
  t.same([metadata.generation, status?.observedGeneration], [1, 1], 'the revision is no change by the user');
  t.equal(metadata.annotations?.['deployment.kubernetes.io/revision'], '1');
  const reasons = Object.fromEntries((status?.conditions ?? []).map(({ type, reason }) => [type, reason]));
  t.same(reasons, { Available: 'MinimumReplicasAvailable', Progressing: 'NewReplicaSetAvailable' });
  t.equal((await cluster.pods()).length, 3);
  await cluster.close();
});

t.test(
  "a Deployment's rolling update stays within maxSurge and maxUnavailable, and a rollback reuses the old ReplicaSet",
  async (t) => {
    const cluster = await startCluster();
    await cluster.startControllers();
    const rollingUpdate = { maxSurge: 2, maxUnavailable: 1 };
    await cluster.client
      .resource(deployments)
      .create(webDeployment({ replicas: 6, strategy: { type: 'RollingUpdate', rollingUpdate } }));
    await cluster.run(3000);
    await change(cluster, (deployment) => withImage(deployment, 'web:2'));
    let steps = 0;
    for (let i = 0; i < 60; i++) {
      await cluster.run(100);
      const all = (await cluster.pods()).filter(({ metadata }) => metadata.deletionTimestamp === undefined);
      const ready = all.filter(({ status }) =>
        status?.conditions?.some((one) => one.type === 'Ready' && one.status === 'True'),
      );
      if (all.length > 8 || ready.length < 5) t.fail(`${all.length} pods, ${ready.length} ready`);
      const { '1': old = 0, '2': current = 0 } = await sizes(cluster);
      if (old > 0 && current > 0) steps++;
    }
    t.ok(steps > 1, 'it took more than one step');
    t.same(await sizes(cluster), { '1': 0, '2': 6 });
    await change(cluster, (deployment) => withImage(deployment, 'web:1'));
    await cluster.run(6000);
    t.same(await sizes(cluster), { '2': 0, '3': 6 }, 'the first one is the third revision now');
    const history = (await cluster.replicaSets()).map(
      ({ metadata }) => metadata.annotations?.['deployment.kubernetes.io/revision-history'],
    );
    t.ok(history.includes('1'));
    await cluster.close();
  },
);

t.test('a Deployment rollout whose pods never become ready stalls and reports ProgressDeadlineExceeded', async (t) => {
  const cluster = await startCluster();
  await cluster.startControllers();
  await cluster.client.resource(deployments).create(webDeployment({ replicas: 4, progressDeadlineSeconds: 30 }));
  await cluster.run(3000);
  cluster.kubelet.ready = ({ spec }) => spec.containers[0]?.image !== 'web:broken';
  await change(cluster, (deployment) => withImage(deployment, 'web:broken'));
  await cluster.run(10_000);
  const { status } = await cluster.deployment();
  t.equal(status?.availableReplicas, 3, 'one of four may be missing');
  await cluster.run(25_000);
  const progressing = (await cluster.deployment()).status?.conditions?.find(({ type }) => type === 'Progressing');
  t.match(progressing, { status: 'False', reason: 'ProgressDeadlineExceeded' });
  await change(cluster, (deployment) => withImage(deployment, 'web:1'));
  await cluster.run(5000);
  t.equal((await cluster.deployment()).status?.availableReplicas, 4);
  await cluster.close();
});

for (const strategy of [
  { type: 'Recreate' },
  { type: 'RollingUpdate', rollingUpdate: { maxSurge: 0, maxUnavailable: 1 } },
]) {
  t.test(
    `a ${strategy.type} Deployment without surge reports ProgressDeadlineExceeded for a bad rollout that follows a good one`,
    async (t) => {
      const cluster = await startCluster();
      await cluster.startControllers({ controllers: ['deployment-controller', 'replicaset-controller'] });
      const progressing = async () =>
        (await cluster.deployment()).status?.conditions?.find(({ type }) => type === 'Progressing');
      const spec = { replicas: 1, progressDeadlineSeconds: 5, strategy };
      await cluster.client.resource(deployments).create(webDeployment(spec));
      await cluster.run(3000);
      t.match(await progressing(), { status: 'True', reason: 'NewReplicaSetAvailable' });
      cluster.kubelet.ready = ({ spec: pod }) => pod.containers[0]?.image !== 'web:broken';
      await change(cluster, (deployment) => withImage(deployment, 'web:broken'));
      await cluster.run(8000);
      t.match(await progressing(), { status: 'False', reason: 'ProgressDeadlineExceeded' });
      await change(cluster, (deployment) => withImage(deployment, 'web:3'));
      await cluster.run(3000);
      t.match(await progressing(), { status: 'True', reason: 'NewReplicaSetAvailable' });
      await cluster.close();
    },
  );
}

t.test('a Recreate Deployment terminates all old pods before it creates the first new pod', async (t) => {
  const cluster = await startCluster();
  await cluster.startControllers();
  await cluster.client.resource(deployments).create(webDeployment({ strategy: { type: 'Recreate' } }));
  await cluster.run(3000);
  await change(cluster, (deployment) => withImage(deployment, 'web:2'));
  for (let i = 0; i < 40; i++) {
    await cluster.run(100);
    const images = new Set((await cluster.pods()).map(({ spec }) => spec.containers[0]?.image));
    if (images.size > 1) t.fail('both templates ran at once');
  }
  const images = (await cluster.pods()).map(({ spec }) => spec.containers[0]?.image);
  t.same(images, ['web:2', 'web:2', 'web:2']);
  await cluster.close();
});

t.test('a paused Deployment still scales, but does not roll out a new template until it is resumed', async (t) => {
  const cluster = await startCluster();
  await cluster.startControllers();
  await cluster.client.resource(deployments).create(webDeployment());
  await cluster.run(3000);
  await change(cluster, (deployment) => withSpec(withImage(deployment, 'web:2'), { paused: true, replicas: 5 }));
  await cluster.run(3000);
  t.same(await sizes(cluster), { '1': 5 });
  const condition = (await cluster.deployment()).status?.conditions?.find(({ type }) => type === 'Progressing');
  t.equal(condition?.reason, 'DeploymentPaused');
  await change(cluster, (deployment) => withSpec(deployment, { paused: false }));
  await cluster.run(5000);
  t.same(await sizes(cluster), { '1': 0, '2': 5 });
  await cluster.close();
});

t.test('a Deployment that is scaled during a rollout scales its ReplicaSets proportionally', async (t) => {
  const cluster = await startCluster();
  await cluster.startControllers();
  const strategy = { type: 'RollingUpdate', rollingUpdate: { maxSurge: 3, maxUnavailable: 2 } };
  await cluster.client.resource(deployments).create(webDeployment({ replicas: 10, strategy }));
  await cluster.run(3000);
  cluster.kubelet.ready = ({ spec }) => spec.containers[0]?.image !== 'web:broken';
  await change(cluster, (deployment) => withImage(deployment, 'web:broken'));
  await cluster.run(3000);
  t.same(await sizes(cluster), { '1': 8, '2': 5 });
  await change(cluster, (deployment) => withSpec(deployment, { replicas: 15 }));
  await cluster.run(300);
  t.same(await sizes(cluster), { '1': 11, '2': 7 }, 'Kubernetes’ own example');
  await cluster.close();
});

t.test('a Deployment deletes its old ReplicaSets beyond revisionHistoryLimit', async (t) => {
  const cluster = await startCluster();
  await cluster.startControllers();
  await cluster.client.resource(deployments).create(webDeployment({ replicas: 1, revisionHistoryLimit: 2 }));
  for (let i = 2; i < 7; i++) {
    await cluster.run(4000);
    await change(cluster, (deployment) => withImage(deployment, `web:${i}`));
  }
  await cluster.run(5000);
  t.same(await sizes(cluster), { '4': 0, '5': 0, '6': 1 });
  await cluster.close();
});

t.test('a Deployment adopts a matching orphaned ReplicaSet and keeps its pods', async (t) => {
  const cluster = await startCluster();
  const first = await cluster.startControllers();
  await cluster.client.resource(deployments).create(webDeployment());
  await cluster.run(3000);
  await cluster.client
    .resource(deployments)
    .delete({ namespace: 'default', name: 'web' }, { propagationPolicy: 'Orphan' });
  await cluster.run(2000);
  t.equal((await cluster.pods()).length, 3, 'the pods stay');
  await cluster.client.resource(deployments).create(webDeployment());
  await cluster.run(3000);
  const [replicaSet, ...others] = await cluster.replicaSets();
  t.same(others, []);
  t.equal(replicaSet?.metadata.ownerReferences?.[0]?.uid, (await cluster.deployment()).metadata.uid);
  t.equal((await cluster.client.resource(pods).list()).items.length, 3);
  t.equal(first.isLeader, true);
  await cluster.close();
});

t.test('a paused Deployment still copies its annotations and minReadySeconds to its newest ReplicaSet', async (t) => {
  const cluster = await clusterWith(t, ['deployment-controller']);
  const resource = cluster.client.resource(deployments);
  const { metadata } = await resource.create(webDeployment());
  await cluster.clock.advance(1000);
  const body = { metadata: { annotations: { cause: 'a' } }, spec: { paused: true, minReadySeconds: 5 } };
  await resource.patch(metadata, { type: 'application/merge-patch+json', body });
  await cluster.clock.advance(1000);
  t.match(await cluster.replicaSets(), [{ metadata: { annotations: { cause: 'a' } }, spec: { minReadySeconds: 5 } }]);
});

t.test('a rollback without replicas leaves the size annotations of the empty ReplicaSet as they are', async (t) => {
  const cluster = await clusterWith(t, ['deployment-controller', 'replicaset-controller'], { nodes: 1 });
  await cluster.client.resource(deployments).create(webDeployment({ replicas: 1 }));
  const edits: readonly ((deployment: Deployment) => Deployment)[] = [
    (deployment) => withImage(deployment, 'web:2'),
    (deployment) => withSpec(deployment, { replicas: 0 }),
    (deployment) => withImage(deployment, 'web:1'),
  ];
  await cluster.run(3000);
  for (const edit of edits) {
    await change(cluster, edit);
    await cluster.run(5000);
  }
  const annotations = (await cluster.replicaSets()).map(({ metadata }) => metadata.annotations ?? {});
  const rolledBack = annotations.find((one) => one['deployment.kubernetes.io/revision'] === '3');
  t.equal(rolledBack?.['deployment.kubernetes.io/desired-replicas'], '1');
});

t.test('a Deployment continues exactly from a revision beyond 2^53', async (t) => {
  const cluster = await clusterWith(t, ['deployment', 'replicaset']);
  await cluster.client.resource(deployments).create(webDeployment());
  await cluster.run(3000);
  const body = { metadata: { annotations: { 'deployment.kubernetes.io/revision': '4000000000000000001' } } };
  for (const { metadata } of await cluster.replicaSets())
    await cluster.client.resource(replicaSets).patch(metadata, { type: 'application/merge-patch+json', body });
  await cluster.run(1000);
  await change(cluster, (deployment) => withImage(deployment, 'web:2'));
  await cluster.run(6000);
  t.same(Object.keys(await sizes(cluster)).sort(), ['4000000000000000001', '4000000000000000002']);
  t.equal(
    (await cluster.deployment()).metadata.annotations?.['deployment.kubernetes.io/revision'],
    '4000000000000000002',
  );
});
