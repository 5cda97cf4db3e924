/** Tests the ReplicaSet controller: scaling, status writes, adoption, and exact pod counts under faults. */
import { sized } from '@flotilla/base/test/support/test-run';
import { type Pod, type ReplicaSet, deployments, pods, replicaSets } from '@flotilla/api';
import { type ApiClient, apiUnreachable, clientOver } from '@flotilla/api-client';
import { OperatingError, type Randomness, seededRandomness, sleep } from '@flotilla/base';
import t from 'tap';
import { type Cluster, clusterWith, startCluster, webDeployment } from '../support/cluster.ts';
import { readEvents } from '../support/events.ts';

function webReplicaSet(replicas: number): ReplicaSet {
  const { selector, template } = webDeployment().spec;
  const metadata = { name: 'web', namespace: 'default' };
  return { apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata, spec: { replicas, selector, template } };
}

const election = 'kube-controller-manager';

/** Records the name of every pod that the API server creates from now on, by intercepting its responses. */
function countCreations(cluster: Cluster): { readonly names: Set<string>; readonly everCreated: () => number } {
  const names = new Set<string>();
  const before = cluster.server.interceptAnswer;
  cluster.server.interceptAnswer = async (call) => {
    const { verb, ref, body } = call;
    const created = verb === 'create' && ref.resource === 'pods' && ref.subresource === undefined;
    if (created) names.add((body as Pod).metadata.name);
    await before(call);
  };
  return { names, everCreated: () => names.size };
}

t.test(
  'a ReplicaSet creates exactly the desired number of pods, and deletes the surplus when it is scaled down',
  async (t) => {
    const cluster = await startCluster();
    const creations = countCreations(cluster);
    await cluster.startControllers();
    const sets = cluster.client.resource(replicaSets);
    await sets.create(webReplicaSet(5));
    await cluster.run(2000);
    const { status } = await sets.get({ namespace: 'default', name: 'web' });
    t.match(status, { replicas: 5, readyReplicas: 5, availableReplicas: 5, fullyLabeledReplicas: 5 });
    const patch = { type: 'application/merge-patch+json', body: { spec: { replicas: 2 } } } as const;
    await sets.patch({ namespace: 'default', name: 'web' }, patch);
    await cluster.run(2000);
    t.equal((await cluster.pods()).length, 2);
    t.equal(creations.everCreated(), 5);
    await cluster.close();
  },
);

t.test(
  "a ReplicaSet's pods have a generateName, and count in terminatingReplicas until they are removed",
  async (t) => {
    const cluster = await clusterWith(t, ['deployment-controller', 'replicaset-controller']);
    const { client, clock } = cluster;
    const { metadata } = await client.resource(deployments).create(webDeployment());
    await clock.advance(1000);
    const terminatingAfter = async (finalizers: readonly string[]): Promise<number | undefined> => {
      await client
        .resource(pods)
        .patch(at, { type: 'application/merge-patch+json', body: { metadata: { finalizers } } });
      if (finalizers.length > 0) await client.resource(pods).delete(at, { gracePeriodSeconds: 0 });
      await clock.advance(5000);
      return (await client.resource(deployments).get(metadata)).status?.terminatingReplicas;
    };
    const [{ metadata: at } = { metadata }] = await cluster.pods();
    t.equal(at.generateName, `${at.ownerReferences?.[0]?.name}-`);
    t.equal(await terminatingAfter(['example.com/hold']), 1);
    t.equal(await terminatingAfter([]), 0);
  },
);

t.test(
  "a ReplicaSet's FailedCreate Event names the pod by its generateName prefix if mutating admission rejected the pod, as in Kubernetes",
  async (t) => {
    for (const [why, name] of [
      ['exceeded quota: pods', /pods "web-\w{5}" is/],
      ['error looking up service account default/absent', /pods "web-" is/],
      ['no PriorityClass with name absent was found', /pods "web-" is/],
    ] as const) {
      const cluster = await clusterWith(t, ['replicaset-controller']);
      cluster.server.intercept = ({ verb, ref, body }) => {
        if (verb === 'create' && ref.resource === 'pods')
          throw new Error(`pods "${(body as Pod).metadata.name}" is forbidden: ${why}`);
      };
      const { metadata } = await cluster.client.resource(replicaSets).create(webReplicaSet(1));
      await cluster.clock.advance(60_000);
      const messages = await readEvents(cluster, 'FailedCreate');
      t.match(messages[0], name);
      t.ok(messages.length <= 10, 'similar events are combined');
      t.match((await cluster.client.resource(replicaSets).get(metadata)).status?.conditions?.[0]?.message, name);
    }
  },
);

t.test(
  'rolling out a new Deployment takes only four Deployment and ReplicaSet writes, even while the pod cache lags',
  async (t) => {
    const { server, client, clock, replicaSets } = await clusterWith(t, [
      'deployment-controller',
      'replicaset-controller',
    ]);
    await client.resource(deployments).create(webDeployment());
    const calls: string[] = [];
    server.intercept = ({ verb, ref, body }) => {
      if (['pods', 'events'].includes(ref.resource)) return;
      calls.push(`${verb} ${ref.resource} ${(body as ReplicaSet).status?.replicas ?? 0}`);
    };
    server.history.holdWatches('/pods');
    await clock.advance(100);
    server.intercept = () => undefined;
    t.same(calls, ['create replicasets 0', 'update deployments 0', 'update replicasets 3', 'update deployments 3']);
    const [set] = await replicaSets();
    t.equal(set?.status?.replicas, 3);
  },
);

t.test(
  'with a slow API server, a ReplicaSet batches status updates, but writes at once when all pods are ready or a pod stops being ready',
  async (t) => {
    const cluster = await clusterWith(t, ['replicaset-controller']);
    const { server, client, clock } = cluster;
    const told: unknown[] = [];
    server.intercept = async ({ verb, ref, body }) => {
      if (verb !== 'update' || ref.resource !== 'replicasets') return;
      told.push((body as ReplicaSet).status?.readyReplicas);
      await sleep(clock, 100);
    };
    const setReady = async (index: number, status: string): Promise<void> => {
      const { metadata } = (await cluster.pods())[index] ?? { metadata: { name: '' } };
      const body = { status: { conditions: [{ type: 'Ready', status }] } };
      await client
        .resource(pods)
        .patch(metadata, { type: 'application/merge-patch+json', body }, { subresource: 'status' });
      await clock.advance(200);
    };
    await client.resource(replicaSets).create(webReplicaSet(5));
    await clock.advance(200);
    for (const index of [0, 1, 2]) await setReady(index, 'True');
    t.same(told, [0]);
    await clock.advance(500);
    t.same(told, [0, 3]);
    for (const index of [3, 4]) await setReady(index, 'True');
    await setReady(0, 'False');
    t.same(told, [0, 3, 5, 4]);
  },
);

t.test(
  'the ReplicaSet controller omits managedFields from its updates, and the API server preserves them',
  async (t) => {
    const cluster = await clusterWith(t, ['replicaset-controller']);
    const sent: unknown[] = [];
    cluster.server.intercept = ({ verb, ref, body }) => {
      if (verb === 'update' && ref.resource === 'replicasets') sent.push((body as ReplicaSet).metadata.managedFields);
    };
    await cluster.client.resource(replicaSets).create(webReplicaSet(1), { fieldManager: 'user' });
    await cluster.clock.advance(100);
    t.strictSame(sent, [undefined]);
    const [set] = await cluster.replicaSets();
    t.same(set?.metadata.managedFields?.map(({ manager }) => manager).sort(), ['test', 'user']);
  },
);

t.test(
  'the Deployment and ReplicaSet controllers write no further status until the cache shows their previous status write',
  async (t) => {
    for (const collection of ['deployments', 'replicasets']) {
      const cluster = await clusterWith(t, ['deployment-controller', 'replicaset-controller'], { nodes: 1 });
      await cluster.client.resource(deployments).create(webDeployment());
      await cluster.clock.advance(100);
      let sent = 0;
      cluster.server.intercept = ({ ref }) => {
        if (ref.resource === collection && ref.subresource === 'status') sent++;
      };
      cluster.server.history.holdWatches(`apps/${collection}`);
      await cluster.run(2000);
      t.equal(sent, 1);
      cluster.server.history.releaseWatches();
      await cluster.run(200);
      t.equal((await cluster.deployment()).status?.readyReplicas, 3);
    }
  },
);

/**
 * Returns a client in which some pod creations fail as if the server were unreachable, but still reach the server up to
 * 1.5 s later.
 */
function lateClient(cluster: Cluster, random: Randomness): ApiClient {
  const { transport } = cluster.server.client();
  const create: typeof transport.create = (ref, body, options) => {
    if (ref.resource !== 'pods' || random.next() < 0.7) return transport.create(ref, body, options);
    const arrives = (): void => void transport.create(ref, body, options).catch(() => undefined);
    cluster.clock.after(random.next() * 1500, arrives);
    return Promise.reject(new OperatingError(apiUnreachable, 'nobody answered'));
  };
  return clientOver({ ...transport, create }, { fieldManager: 'test', fence: undefined });
}

t.test(
  'a ReplicaSet never creates extra pods, despite leader changes, lost responses, late requests and stale caches',
  async (t) => {
    for (let seed = 1; seed <= sized({ small: 5, full: 15 }); seed++) {
      const cluster = await startCluster({ seed });
      const random = seededRandomness(seed);
      const { history, elections } = cluster.server;
      cluster.server.interceptAnswer = ({ ref }) => {
        if (ref.resource !== 'pods' || random.next() < 0.7) return;
        throw new OperatingError(apiUnreachable, 'the answer was lost');
      };
      cluster.server.intercept = ({ verb, ref }) => {
        // Sometimes depose the leader while its pod creation is in flight.
        if (verb === 'create' && ref.resource === 'pods' && random.next() < 0.1) elections.deposeLeader(election);
      };
      const creations = countCreations(cluster);
      for (let i = 0; i < 2; i++) {
        const client = lateClient(cluster, random);
        await cluster.startControllers({ client, leaderElection: { ttlSeconds: 2, name: election } });
      }
      const wanted = 20;
      const sets = cluster.client.resource(replicaSets);
      await sets.create(webReplicaSet(0));
      for (let replicas = 1; replicas <= wanted; replicas++) {
        if (random.next() < 0.7) history.holdWatches('/pods');
        const body = { spec: { replicas } };
        await sets.patch({ namespace: 'default', name: 'web' }, { type: 'application/merge-patch+json', body });
        await cluster.clock.advance(Math.floor(random.next() * 700));
        if (random.next() < 0.5) elections.deposeLeader(election);
        await cluster.clock.advance(Math.floor(random.next() * 700));
        if (random.next() < 0.2) history.breakWatches(new Error('the watch was lost'));
        history.releaseWatches();
      }
      cluster.server.intercept = () => undefined;
      await cluster.clock.advance(20_000);
      t.equal((await cluster.pods()).length, wanted, `seed ${seed}: so many are there`);
      t.equal(creations.everCreated(), wanted, `seed ${seed}: and no more were ever made`);
      await cluster.close();
    }
  },
);

t.test(
  'a ReplicaSet whose pods are rejected gets a ReplicaFailure condition, and sends only a few create requests',
  async (t) => {
    const cluster = await startCluster();
    let calls = 0;
    cluster.server.intercept = ({ verb, ref }) => {
      if (verb !== 'create' || ref.resource !== 'pods') return;
      calls++;
      throw new Error('pods "web" is forbidden: no room');
    };
    await cluster.startControllers();
    await cluster.client.resource(replicaSets).create(webReplicaSet(100));
    await cluster.clock.advance(1000);
    t.ok(calls < 15, `${calls} calls`);
    const { status } = await cluster.client.resource(replicaSets).get({ namespace: 'default', name: 'web' });
    t.match(status?.conditions?.[0], { type: 'ReplicaFailure', status: 'True', reason: 'FailedCreate' });
    cluster.server.intercept = () => undefined;
    await cluster.run(20_000);
    const now = await cluster.client.resource(replicaSets).get({ namespace: 'default', name: 'web' });
    t.equal(now.status?.readyReplicas, 100);
    t.same(now.status?.conditions ?? [], []);
    await cluster.close();
  },
);

t.test(
  'a ReplicaSet releases and replaces a pod that stops matching its selector, and adopts it when it matches again',
  async (t) => {
    const cluster = await startCluster();
    await cluster.startControllers();
    await cluster.client.resource(replicaSets).create(webReplicaSet(2));
    await cluster.run(2000);
    const [first] = await cluster.pods();
    const { name = '', namespace } = first?.metadata ?? {};
    const relabel = (app: string) =>
      cluster.client
        .resource(pods)
        .patch({ namespace, name }, { type: 'application/merge-patch+json', body: { metadata: { labels: { app } } } });
    await relabel('debug');
    await cluster.run(2000);
    t.equal((await cluster.pods()).length, 3);
    const alone = await cluster.client.resource(pods).get({ namespace, name });
    t.same(alone.metadata.ownerReferences ?? [], []);
    await relabel('web');
    await cluster.run(2000);
    t.equal((await cluster.pods()).length, 2, 'it was adopted, and one of the three went');
    await cluster.close();
  },
);

t.test('scaling down a ReplicaSet first deletes pods that are not ready or have a low deletion cost', async (t) => {
  const cluster = await startCluster();
  cluster.kubelet.ready = ({ metadata }) => metadata.labels?.['slow'] !== 'yes';
  await cluster.startControllers();
  const sets = cluster.client.resource(replicaSets);
  await sets.create(webReplicaSet(4));
  await cluster.run(2000);
  const [cheap, slow, ...others] = await cluster.pods();
  const annotate = (pod: Pod | undefined, metadata: object) =>
    cluster.client
      .resource(pods)
      .patch(pod?.metadata ?? { name: '' }, { type: 'application/merge-patch+json', body: { metadata } });
  await annotate(cheap, { annotations: { 'controller.kubernetes.io/pod-deletion-cost': '-5' } });
  await annotate(slow, { labels: { slow: 'yes' } });
  await cluster.run(1000);
  const patch = { type: 'application/merge-patch+json', body: { spec: { replicas: 2 } } } as const;
  await sets.patch({ namespace: 'default', name: 'web' }, patch);
  await cluster.run(2000);
  const left = (await cluster.pods()).map(({ metadata }) => metadata.name).sort();
  t.same(left, others.map(({ metadata }) => metadata.name).sort());
  await cluster.close();
});

t.test(
  'the ReplicaSet controller updates the status of the first of 200 new ReplicaSets without waiting until all their pods are created',
  async (t) => {
    const cluster = await startCluster({ nodes: 1 });
    t.teardown(() => cluster.close());
    const sets = cluster.client.resource(replicaSets);
    const metadataOf = (i: number) => ({ name: `web-${String(i).padStart(3, '0')}`, namespace: 'default' });
    for (let i = 0; i < 200; i++) await sets.create({ ...webReplicaSet(1), metadata: metadataOf(i) });
    cluster.server.intercept = async ({ verb, ref }) => {
      if (verb === 'create' && ref.resource === 'pods' && !ref.subresource) await sleep(cluster.clock, 1000);
    };
    await cluster.startControllers({ controllers: ['replicaset-controller'] });
    await cluster.run(2500, 250);
    t.ok((await cluster.pods()).length < 200);
    t.match((await sets.get(metadataOf(0))).status, { readyReplicas: 1 });
    cluster.server.intercept = () => undefined;
    await cluster.clock.advance(1000);
  },
);
