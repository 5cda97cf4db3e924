/** Tests how the disruption controller computes the status of a PodDisruptionBudget. */
import { podDisruptionBudgets, pods, replicaSets } from '@flotilla/api';
import { podOfTemplate } from '@flotilla/controllers';
import t from 'tap';
import { clusterWith, webDeployment } from '../support/cluster.ts';
import { readEvents } from '../support/events.ts';

t.test(
  "a PodDisruptionBudget's status is updated when its pods' owner is scaled, even if no pod changes",
  async (t) => {
    const { client, clock } = await clusterWith(t, ['disruption-controller']);
    const metadata = { namespace: 'default', name: 'web' };
    const { selector, template } = webDeployment().spec;
    const [sets, budgets] = [client.resource(replicaSets), client.resource(podDisruptionBudgets)];
    const spec = { replicas: 1, selector, template };
    const set = await sets.create({ apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata, spec });
    await client.resource(pods).create(podOfTemplate(set, template, 'web-1'));
    const limit = { selector, minAvailable: '50%' };
    await budgets.create({ apiVersion: 'policy/v1', kind: 'PodDisruptionBudget', metadata, spec: limit });
    await clock.advance(1000);
    await sets.update({ ...set, spec: { ...set.spec, replicas: 4 } });
    await clock.advance(1000);
    t.match((await budgets.get(metadata)).status, { expectedPods: 4, desiredHealthy: 2 });
  },
);

t.test(
  'a pod without a controller causes an UnmanagedPods Event on its PodDisruptionBudget, but does not block evictions',
  async (t) => {
    const cluster = await clusterWith(t, ['disruption-controller']);
    const { client, clock } = cluster;
    const metadata = { namespace: 'default', name: 'web' };
    const { selector, template } = webDeployment().spec;
    const spec = { replicas: 1, selector, template };
    const set = await client
      .resource(replicaSets)
      .create({ apiVersion: 'apps/v1', kind: 'ReplicaSet', metadata, spec });
    const owned = podOfTemplate(set, template, 'web-1');
    const stray = { ...owned, metadata: { ...owned.metadata, name: 'stray', ownerReferences: [] } };
    for (const pod of [owned, stray]) {
      const status = { conditions: [{ type: 'Ready', status: 'True' }] };
      await client.resource(pods).updateStatus({ ...(await client.resource(pods).create(pod)), status });
    }
    const budgets = client.resource(podDisruptionBudgets);
    const limit = { selector, maxUnavailable: 1 };
    await budgets.create({ apiVersion: 'policy/v1', kind: 'PodDisruptionBudget', metadata, spec: limit });
    await clock.advance(1000);
    t.match((await budgets.get(metadata)).status, { expectedPods: 1, currentHealthy: 2, disruptionsAllowed: 2 });
    t.match(await readEvents(cluster, 'UnmanagedPods'), [/"stray"/u]);
  },
);

t.test(
  'a PodDisruptionBudget gets a NoPods Event if it selects no pods, and keeps its observedGeneration when a sync fails',
  async (t) => {
    const cluster = await clusterWith(t, ['disruption-controller']);
    const { client, clock } = cluster;
    const metadata = { namespace: 'default', name: 'web' };
    const owner = webDeployment();
    const { selector, template } = owner.spec;
    const budgets = client.resource(podDisruptionBudgets);
    const spec = { selector, maxUnavailable: 1 };
    await budgets.create({ apiVersion: 'policy/v1', kind: 'PodDisruptionBudget', metadata, spec });
    await clock.advance(1000);
    t.same(await readEvents(cluster, 'NoPods'), ['PodDisruptionBudget web: No matching pods found']);

    await client
      .resource(pods)
      .create(podOfTemplate({ ...owner, metadata: { ...metadata, uid: 'gone' } }, template, 'a'));
    await budgets.patch(metadata, { type: 'application/merge-patch+json', body: { spec: { maxUnavailable: 2 } } });
    await clock.advance(1000);
    t.match((await budgets.get(metadata)).status, { observedGeneration: 1, conditions: [{ reason: 'SyncFailed' }] });
  },
);
